title: Kill the leader
about: The node that leads cluster 1 dies. What do the other two do?
next: missed-transfer
steps:
  - caption: Account 31 pays 4 to account 32 while the first leader is still alive.
    transfer: {from: 31, to: 32, amount: 4}
    why: The leader has the transfer on disk, and so has at least one other node.
  - caption: The process of the leader, {leader of 1}, is killed. It cannot notify the other nodes.
    ask: {question: "Two of three nodes are left. Who leads cluster 1 afterwards?", leader: {cluster: 1}}
    fault: {kind: kill, node: leader of 1}
  - caption: The other two no longer receive its heartbeats, and one of them asks for votes.
    new_leader: {cluster: 1}
    at_once: true
    why: >-
      Two of three nodes are still a majority, so they can elect a new leader without the dead one. Which of them wins is chance:
      the first to ask for votes. The new leader collects the logs of that majority, and every committed transfer is in them.
  - caption: A client reads account 32, which was paid before the leader died.
    ask: {question: "Account 32 held 10 and was paid 4 under the dead leader. What does it hold now?", balance: {account: 32}}
    read: {account: 32, balance: 14}
    why: Nothing was lost. The client, the program that sends payments to the bank, found the new leader.
  - caption: Account 32 pays 1 to account 33, with one node dead.
    ask: {question: "Does a transfer commit while one of three nodes is dead?", outcome: it}
    transfer: {from: 32, to: 33, amount: 1}
    why: The bank goes on, because two of three nodes are enough to decide.
  - caption: The dead node is started again. It reads its own disk first.
    fault: {kind: restart, node: victim}
  - caption: It asks the others for what it missed.
    replicas: {account: 33, balance: 11}
    at_once: true
    why: It has caught up, and all three nodes hold the same balances again.
