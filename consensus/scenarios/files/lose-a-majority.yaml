title: Lose a majority
about: Two of the three nodes of cluster 2 fail. What does the third do?
next: coordinator-dies
steps:
  - caption: Two nodes of cluster 2 fail. Only its leader, {leader of 2}, is left.
    fault: {kind: fail, node: followers of 2}
  - caption: Account 4001 is to pay 1 to account 4002. Both live in cluster 2.
    ask:
      question: "One of three nodes is left. The client waits for 1.5 seconds. What has the bank decided by then?"
      outcome: it
      choices:
        committed: "It committed: the bank decided to move the money"
        aborted: "It aborted: the bank decided not to move it"
        open: "Neither: the bank has decided nothing"
    transfer: {from: 4001, to: 4002, amount: 1, deadline_s: 1.5, expect: [unknown, refused], as: lost}
    why: >-
      One of three is no majority. The two others might be running and decide something else, so the last node decides
      nothing by itself. Not even an abort: that is a decision, too.
  - caption: Account 41 pays 1 to account 42. Both live in cluster 1.
    ask: {question: "Does a transfer within cluster 1 commit meanwhile?", outcome: it}
    transfer: {from: 41, to: 42, amount: 1}
    why: Each cluster decides about its own accounts. Cluster 1 has all of its nodes.
  - caption: The two nodes recover, with everything that they had on disk.
    fault: {kind: recover, node: victims}
  - caption: The client asks for the outcome of its transfer in cluster 2.
    ask:
      question: "Cluster 2 has its majority back, and the client asks how its transfer ended. What is the final answer?"
      outcome: it
    resolve: {name: lost, expect: [committed, aborted]}
    why: With a majority there is an answer, and it is final.
  - caption: Account 4003 pays 1 to account 4004. Cluster 2 serves again.
    transfer: {from: 4003, to: 4004, amount: 1}
