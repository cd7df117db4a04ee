title: A leader dies while accounts move
about: Three accounts are on their way to another cluster when the leader of their old one dies. Who owns them afterwards?
next: first-transfer
steps:
  - caption: Accounts 11 and 12 move from cluster 1 to cluster 3. Nothing goes wrong.
    move: {accounts: [11, 12], to: 3, expect: flipped}
    why: "Four Paxos rounds: freeze, copy, flip, activate. The flip in the source's log is the commit point."
  - caption: From now on, all messages from cluster 2 to cluster 1 are lost.
    fault: {kind: link, from: 2, to: 1, link: {cut: true}}
  - caption: Account 31 sets out for cluster 2, whose answers do not arrive.
    ask: {question: "Where is account 31 a second later?", home: {account: 31}}
    move: {accounts: [31], to: 2, expect: rolled_back}
    why: Cluster 2 has a copy, but only a flip would make it the owner. After 300 ms, the source logs a rollback instead.
  - caption: Accounts 21, 22 and 23 set out for cluster 2, and are frozen.
    ask:
      question: Each holds 10. Account 21 tries again and again to pay 4 to account 22, the leader of cluster 1 is killed, and the links are mended. What does account 22 hold afterwards?
      balance: {account: 22}
    move: {accounts: [21, 22, 23], to: 2, background: true}
  - caption: Account 21 wants to pay 4 to account 22.
    transfer: {from: 21, to: 22, amount: 4, background: true, as: meets, deadline_s: 15}
    at_once: true
  - caption: The leader of cluster 1 is killed.
    fault: {kind: kill, node: leader of 1, after_ms: 130}  # a killed node takes its unreported events with it
    at_once: true
  - caption: The links work again.
    fault: {kind: heal}
    at_once: true
  - caption: The new leader finds the batch in its log, and brings it to an end.
    owner: {account: 21}
    at_once: true
  - caption: The client has kept asking.
    resolve: {name: meets, expect: [committed]}
    at_once: true
    why: The batch belongs to the cluster's log, not to its leader. A refusal changes nothing, so the transfer runs once, at whoever owns the accounts.
  - caption: The dead node is started again.
    fault: {kind: restart, node: victim}
