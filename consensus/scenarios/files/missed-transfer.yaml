title: A node misses a transfer
about: One node fails while the others go on. What does it hold, then and later?
next: lose-a-majority
steps:
  - caption: All three nodes of cluster 1 hold 10 for account 82.
    replicas: {account: 82, balance: 10}
  - caption: One node, {follower of 1}, fails. It neither sends nor receives, but keeps what it has.
    fault: {kind: fail, node: follower of 1}
  - caption: Account 81 pays 5 to account 82.
    ask: {question: "What does {victim}, the failed node, hold for account 82 afterwards?", balance: {account: 82, node: victim}}
    transfer: {from: 81, to: 82, amount: 5}
    why: >-
      The failed node never received this transfer, so it still has the old balance. The bank is not wrong about it: reads
      are answered by the leader, which has the new one.
  - caption: The node recovers.
    ask: {question: "And what does {victim} hold once it takes part again?", balance: {account: 82, node: victim}}
    fault: {kind: recover, node: victim}
  - caption: It asks the others for the part of the log that it lacks.
    at_once: true
    replicas: {account: 82, balance: 15}
    why: It applied the transfers that it had missed, in their order. Now all three hold the same.
