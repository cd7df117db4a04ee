# The stories of Learn, in the order of its path. Beats count from 0; one without a caption keeps the sandbox's own.
- name: one-round
  title: One round
  about: A majority is enough.
  bank: 1x3
  moves: [pay 1 1-2 5, "5", kill 3, pay 1 1-2 3]
  card: 1
  scenario: first-transfer
  captions:
    0: Three nodes keep the same log. n1 leads.
    1: A client sends the transfer A. The leader puts it into the log’s next slot, and asks the others to accept it.
    2: Each writes A to its disk, with the ballot (1, n1), which is n1’s term of office. Dashed means accepted, but not final.
    3: "A majority has it: slot 2 is chosen, for good. Only now does the money move."
    4: The leader tells the others what is chosen.
    5: They apply it too. The same log gives the same balances on every node.
    6: Now n3 dies.
    9: 2 of 3 is a majority, so B is chosen without n3.
  questions:
    6: {ask: "Can the next transfer commit?", choices: ["Yes", "Only when n3 is back"], answer: 0}

- name: leader-dies
  title: The leader dies
  about: Who takes over, and when?
  bank: 1x3
  moves: [kill 1]
  card: 4
  scenario: kill-the-leader
  captions:
    0: The ring around a follower is its timer. Each heartbeat of the leader winds it up again.
    2: No heartbeat comes. Timeouts are random, and n3’s runs out first. It asks whether the others would vote for it.
    4: "n3 takes a higher ballot, (2, n3), and asks for promises: Prepare."
    5: n2 promises to refuse every lower ballot. Should n1 come back, it gets no majority any more.
    6: With its own promise, n3 has 2 of 3, and leads. Its first entry, NEW-VIEW, opens its term.
  questions:
    1: {ask: "Who takes over?", choices: ["The next in line, n2", "Whoever times out first"], answer: 1}

- name: recovered-value
  title: A value is recovered
  about: Accepted once, it may be chosen.
  bank: 1x3
  moves: [pay 1 1-2 5, drop 1-3 Accept, "2", kill 1]
  card: 9
  captions:
    0: A leader is about to commit a transfer, and die before anybody else knows that it did.
    4: n1 and n2 are a majority, so A is chosen, and the client is told. n3 has never heard of A.
    5: n1 dies. Nobody alive knows that A is chosen.
    8: n3, whose slot 2 is empty, stands for election.
    9: "Any two majorities share a node, here n2. Its promise reports what it has accepted: A, in slot 2."
    10: n3 cannot know whether A was chosen. So it must propose A again, in the same slot.
    12: A is chosen again, in the same slot. What the client was told stays true.
  questions:
    8: {ask: "What will it put there?", choices: ["Its NEW-VIEW", "A", "Nothing"], answer: 1}

- name: minority
  title: A minority cannot commit
  about: The old leader is overwritten.
  bank: 1x3
  moves: [isolate 1, pay 1 1-2 5, until 1 NEW-VIEW chosen, connect 1]
  card: 7
  scenario: lose-a-majority
  captions:
    0: The network is about to split, with the leader on the smaller side.
    2: n1 accepts A itself, but its Accepts get nowhere. 1 of 3 is no majority, so the client gets no answer.
    7: Now two nodes believe that they lead, and they have different values in slot 2.
    9: Only n3 has a majority, so only its value is chosen.
    10: The network heals.
    11: n3’s next message to n1 carries the higher ballot.
    15: Nobody was told that A had committed, so nothing is lost. The client asks again, and A gets slot 3.
  questions:
    10: {ask: "What becomes of the A in n1’s slot 2?", choices: ["It commits", "It is overwritten"], answer: 1}

- name: duel
  title: Two candidates duel
  about: Safe, but stuck.
  bank: 1x3
  moves: [cut 2-3, stand 2, "1", stand 3, "4", deliver 1-2 Nack, stand 2, deliver 2-1 Prepare 2, "1", mend 2-3]
  card: 5
  captions:
    0: n2 and n3 are about to want the lead at the same time. Each needs n1 for a majority.
    5: n2 has n1’s promise, and proposes. But n3’s Prepare, with a higher ballot, is ahead of its Accept.
    7: So n1 refuses n2’s Accept. n2 has won an election, and can get nothing chosen.
    8: Now n3 has a majority of promises, and proposes.
    10: But n2 tries again, with a still higher ballot.
    11: Again a Prepare gets to n1 before the other’s Accept.
    12: n1 refuses n3’s Accept. Nothing wrong is ever chosen, but this could go on for ever.
    13: The link is back, and this time nobody forces n3’s timer.
    14: It ends when one of them waits long enough. That is why timeouts are random.
  questions:
    11: {ask: "Is n3’s value chosen?", choices: ["Yes, it has won", "No"], answer: 1}

- name: across-clusters
  title: Across two clusters
  about: Every step is a Paxos round.
  bank: 2x3
  moves: [pay 1 1-6 5]
  card: 6
  scenario: across-clusters
  captions:
    0: Accounts 1 and 6 are in different clusters, with different logs. Both must change, or neither.
    1: The payer’s cluster coordinates a two-phase commit. It logs a lock, and asks the other cluster whether it can commit.
    3: The lock is chosen. Account 1 is debited, but only for the time being.
    9: The decision is chosen, so A is committed. The client is told, and so is cluster 2.
    13: Two clusters, two phases, four Paxos rounds.

- name: lock-conflict
  title: Two transfers, one account
  about: Who waits, and who gives way?
  bank: 2x1
  moves: [pay 1 1-6 5, pay 2 6-1 3]
  card: 3
  scenario: hot-account
  captions:
    0: Two transfers are about to cross. Here each cluster is one node, so that only the locks matter.
    1: A locks its payer, account 1, and asks cluster 2 for account 6.
    2: B locks account 6, and asks for account 1. If both waited, they would wait for ever.
    3: A is the older one, so it may wait.
    4: "B is younger, so it gives way: cluster 1 votes no. This rule is called wait-die."
    5: B aborts, and its debit is undone. A gets the lock on account 6, and cluster 2 votes yes.
    6: A commits in cluster 1.
    7: And in cluster 2.
    8: No deadlock. B has changed nothing, and its client may try again.
  questions:
    2: {ask: "Who gives way?", choices: ["A, the older", "B, the younger"], answer: 1}

- name: blocking
  title: Two-phase commit blocks
  about: A yes is a promise.
  bank: 2x3
  moves: [pay 1 1-6 5, until 2 vote, kill 1, kill 2]
  card: 10
  captions:
    0: A transfer between clusters is about to lose its coordinator at the worst moment.
    7: The coordinator’s leader dies before the vote arrives.
    8: A second node dies. Cluster 1 has no majority, and can decide nothing.
    10: Cluster 2 cannot know whether cluster 1 has committed. All it can do is ask, and nobody answers.
    11: Blocked. Account 6 stays locked until cluster 1 has a majority again. Click n2, restart it, and play on.
  questions:
    8: {ask: "May cluster 2 abort?", choices: ["Yes, after a timeout", "Never on its own"], answer: 1}

- name: coordinator-dies
  title: The coordinator dies
  about: Its cluster remembers.
  bank: "1:1.2.3:1-10_2:4:6-10"
  moves: [pay 1 1-6 5, until 2 vote, kill 1]
  card: 12
  scenario: coordinator-dies
  captions:
    0: A lone coordinator that dies blocks two-phase commit. This one is a cluster of three.
    5: The coordinator’s leader dies, and the vote is lost with it.
    12: The new leader finds A’s lock in the log, without a decision. It takes A up, and asks for the vote again.
    18: A has committed without any help from the client. When that asks again, it only gets the stored outcome.
  questions:
    5: {ask: "What becomes of A?", choices: ["It blocks", "It aborts", "It commits"], answer: 2}

- name: overdraft
  title: An overdraft
  about: The other side is undone.
  bank: 2x3
  moves: [pay 1 1-6 15]
  card: 6
  captions:
    0: Account 1 has 10, and is about to pay 15 to another cluster.
    1: To save time, the coordinator asks for the vote at once. Its own funds are checked when the slot is applied.
    3: Too little money, so A aborts, and locks nothing. The abort sets out, behind the request for a vote.
    4: The request arrives first. Cluster 2 knows of no abort, and logs a lock.
    6: Account 6 is credited, but under a lock, so nobody can spend that. The vote and the abort cross.
    7: The abort arrives, and needs a round of its own.
    9: The undo record takes account 6 back to 10.
    11: Both accounts are as they were.

- name: stale-read
  title: A stale read
  about: A copy is not the truth.
  bank: 1x3
  moves: [isolate 3, pay 1 1-2 5, until 1 transfer chosen, peek 3 1, read 3 1]
  card: 5
  scenario: stale-read
  captions:
    0: Every node has a copy of account 1. Why not read any of them?
    4: A is chosen without n3. Account 1 has 5, and the client knows.
    5: "Asked for its own copy, n3 answers 10. That is stale: it has never heard of A."
    6: For a linearizable read, n3 must first ask the leader how far the log is chosen. It cannot, so it stays silent.
    9: The client tries n1. Even a leader may have been deposed, so it first asks whether it still leads.
    11: A majority has confirmed the leader. It answers 5, the true balance.
    12: The copy was quick and wrong. The linearizable read took a round trip, and is right.
  questions:
    5: {ask: "And to a linearizable read?", choices: ["5", "10", "Nothing"], answer: 2}

- name: batch-moves
  title: An account moves
  about: Freeze, copy, flip.
  bank: 2x3
  moves: [move 1 2, "2", pay 1 1-6 3]
  card: 7
  scenario: learn-and-move
  captions:
    0: Account 1 often pays account 6. In one cluster, they would need no two-phase commit.
    15: The client sends A to the new owner. Both accounts are here now, so one round is enough.
    18: At no time did the account have two owners, and the transfer that met the move ran once.

- name: batch-rolled-back
  title: A move is rolled back
  about: A copy is not an owner.
  bank: 2x3
  moves: [move 1 2, until 2 copy chosen, cut 1-4, until 1 rollback chosen, mend 1-4]
  card: 8
  scenario: leader-dies-in-a-move
  captions:
    0: An account is about to move, and the network is about to fail halfway.
    7: The link is cut, and the confirmation is lost. Both clusters now have the account’s data.
    17: Account 1 is where it was, with its balance.
  questions:
    7: {ask: "Who owns it?", choices: ["Cluster 1", "Cluster 2", "Both"], answer: 0}
