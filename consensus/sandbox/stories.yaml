# The stories of Learn, in the order of its path. Beats count from 0; one without a caption keeps the sandbox's own.
- name: one-round
  title: One transfer
  about: "Multi-Paxos: how a leader fills a slot."
  answers:
    - Why can a Multi-Paxos leader skip Prepare?
    - How does state machine replication work?
    - Is a majority enough to commit when a node is down?
  bank: 1x3
  moves: [pay 1 1-2 5, "5", kill 3, pay 1 1-2 3]
  card: 1
  scenario: first-transfer
  captions:
    0: Three nodes keep the same log. n1 leads in the ballot (1, n1), which they have promised once for all slots. So it needs no Prepare now.
    1: A client sends the transfer A. The leader accepts it in the log’s next slot, and asks the others to do the same.
    2: "A majority has accepted A in one ballot, so it is chosen, for good. No node knows that yet: their cells are dashed."
    3: From the answers, n1 learns that A is chosen, and its cell turns solid. Now it moves the money, and tells the client.
    4: The leader tells the others what is chosen.
    5: Now they know it, and apply A too. The same log gives the same balances on every node.
    6: Now n3 dies.
    8: 2 of 3 are a majority, so B is chosen without n3.
  questions:
    1:
      ask: When is A chosen?
      choices: ["It is already", "When a majority accepts", "When n1 hears of that"]
      answer: 1
      why:
        - Only n1 has accepted A. If n1 died now, a new leader could fill the slot with another value.
        - Every later leader asks a majority, so it will hear of A. No node needs to know that A is chosen.
        - That is when n1 learns it. A would stay chosen even if every answer to n1 were lost.
    6:
      ask: Can the next transfer commit?
      choices: ["Yes", "Only when n3 is back"]
      answer: 0
      why:
        - n1 and n2 are 2 of 3. Any majority is enough to choose a value.
        - Paxos waits for a majority, never for all nodes. n3 can catch up later.

- name: leader-dies
  title: The leader dies
  about: "Leader election: who takes over, and when?"
  answers:
    - How is a new leader elected after a failure?
    - What are heartbeats and timeouts for?
  bank: 1x3
  moves: [kill 1]
  card: 4
  scenario: kill-the-leader
  captions:
    0: The ring around a follower is its timer. Each heartbeat of the leader winds it up again.
    2: No heartbeat comes. Timeouts are random, and n3’s runs out first. It asks whether the others would vote for it.
    4: "n3 takes a higher ballot, (2, n3), and asks for promises: Prepare."
    5: n2 promises to refuse every lower ballot. Should n1 come back, its old ballot gets no majority any more.
    6: With its own promise, n3 has 2 of 3, and leads. It proposes an entry that opens its term, called NEW-VIEW.
  questions:
    1:
      ask: Who stands for election?
      choices: ["The next in line, n2", "Whoever times out first"]
      answer: 1
      why:
        - There is no order of succession, for the next in line might be dead too.
        - A follower notices only that the heartbeats have stopped. Its timeout is random, so either may be first.

- name: recovered-value
  title: A new leader’s log
  about: A view change must keep what is chosen.
  answers:
    - How does a new leader recover a committed entry that it has missed?
  bank: 1x3
  moves: [pay 1 1-2 5, drop 1-3 Accept, "2", kill 1]
  card: 9
  captions:
    0: A leader is about to commit a transfer, and die before any other node knows that it is chosen.
    3: n1 and n2 have accepted A. They are a majority, so A is chosen. n3 has never heard of it.
    4: n1 learns that A is chosen, applies it, and tells the client.
    5: n1 dies. A is still chosen, but neither of the others knows that.
    8: n3, whose slot 2 is empty, stands for election.
    9: "Any two majorities share a node, here n2. Its promise reports what it has accepted: A, in slot 2."
    10: n3 has heard of one acceptance, and A may be chosen already. So it must propose A again, in the same slot, before its own NEW-VIEW.
    11: n2 accepts both in the new ballot. Slot 2 keeps the value that was chosen there.
    12: Now n3 knows that A is chosen. What the client was told stays true.
  questions:
    8:
      ask: What will it propose there?
      choices: ["Its NEW-VIEW", "A", "Nothing"]
      answer: 1
      why:
        - It may propose its own value only where no promise reports one. It needs n2’s promise, and n2 has accepted A.
        - n3 needs n2’s promise, which reports A. A leader must propose the reported value with the highest ballot.
        - Slots are applied in order, so an empty slot 2 would hold up all later ones.

- name: gap
  title: A gap in the log
  about: Slots out of order, and a no-op.
  answers:
    - Why does a new leader fill holes in the log with a no-op?
  bank: 1x3
  moves: [pay 1 1-2 5, drop 1-2 Accept, drop 1-3 Accept, pay 1 3-4 3, "1", deliver 2-1 Accepted, kill 1, stand 2]
  card: 6
  captions:
    0: A leader need not wait for one slot before it proposes the next. So slots can be chosen out of order.
    3: The other Accept is lost too. Only n1 has A, in slot 2.
    5: "A majority accepts B, so slot 3 is chosen. Slot 2 is not: the log has a gap."
    6: n1 learns that B is chosen.
    7: B must wait, because every node applies the slots in order. And now n1 dies, before it has sent A again.
    9: n3 promises, and reports B in slot 3. Neither n2 nor n3 has a value in slot 2.
    10: n2 leads. It must propose B again. For the gap it may propose anything, and takes a no-op, which changes nothing.
    11: n3 accepts. The no-op is chosen in slot 2, and the gap is closed.
    12: n2 learns that, and applies the slots in order. At last B pays.
    13: A was not chosen in slot 2, and its client has no answer. It asks again, and A gets a new slot.
  questions:
    6:
      ask: May it apply B now?
      choices: ["Yes, B is chosen", "Not before slot 2"]
      answer: 1
      why:
        - B’s place is fixed, but its outcome may depend on slot 2, which could spend the same money.
        - All nodes apply the slots in the same order. That is why they reach the same balances.
    9:
      ask: What will n2 propose for slot 2?
      choices: ["A", "B", "A no-op"]
      answer: 2
      why:
        - Only n1 has A, and n1 is dead. No promise has told n2 of it.
        - B was reported for slot 3, and stays there. Each slot is decided on its own.
        - A majority reports no value, so none is chosen there. A no-op fills the slot and changes no balance.

- name: minority
  title: The network splits
  about: "A partition: two nodes believe that they lead."
  answers:
    - What happens in a network partition, and why is there no split brain?
  bank: 1x3
  moves: [isolate 1, pay 1 1-2 5, until 1 NEW-VIEW chosen, connect 1]
  card: 7
  scenario: lose-a-majority
  captions:
    0: The network is about to split, with the leader on the smaller side.
    2: n1 accepts A itself, but its Accepts get nowhere. 1 of 3 is no majority, so the client gets no answer.
    7: Now two nodes believe that they lead, and they have different values in slot 2.
    8: n2 and n3 are a majority, so n3’s value is chosen in slot 2. Now A can never be chosen there.
    10: The network heals.
    11: n3’s next message to n1 carries the higher ballot.
    15: A was not chosen in slot 2, and its client has no answer, so nothing is lost. It asks again, and n3 proposes A for slot 3.
  questions:
    10:
      ask: What becomes of the A in n1’s slot 2?
      choices: ["It is overwritten", "It commits"]
      answer: 0
      why:
        - Only n1 has accepted A. Another value is chosen in slot 2, and n1 must adopt that one.
        - Accepted is not chosen. A had 1 of 3, and the majority has chosen another value for slot 2.

- name: duel
  title: Two candidates duel
  about: An election that livelocks.
  answers:
    - Why are election timeouts random?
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
    12: n1 refuses n3’s Accept. No slot gets two chosen values, but this could go on for ever.
    13: The link is back, and this time nobody forces n3’s timer.
    14: A duel ends when one waits long enough for the other to finish. Random timeouts make that likely.
  questions:
    11:
      ask: Will n1 accept n3’s value?
      choices: ["Yes, n3 has won", "No"]
      answer: 1
      why:
        - n1’s promise to n3 only ruled out lower ballots. Since then, n1 has promised a higher one.
        - n1 has just promised (3, n2), so it must refuse an Accept in the lower ballot (2, n3).

- name: stale-read
  title: Two ways to read
  about: A stale read, and a linearizable one.
  answers:
    - Why can a follower’s read be stale?
    - What does linearizability cost a read?
  bank: 1x3
  moves: [isolate 3, pay 1 1-2 5, until 1 transfer chosen, peek 3 1, read 3 1]
  card: 5
  scenario: stale-read
  captions:
    0: Every node has a copy of account 1. Why not read any of them?
    4: n1 learns that A is chosen, without n3. Account 1 has 5, and the client knows.
    5: "Asked for its own copy, n3 answers 10. That is stale: it has never heard of A."
    6: For a linearizable read, n3 must first ask the leader how far the log is chosen. It cannot, so it stays silent.
    9: The client tries n1. A leader can be deposed without knowing it, so it first asks whether it still leads.
    11: A majority has confirmed the leader. It answers 5, the true balance.
    12: The copy was quick and wrong. The linearizable read took a round trip, and is right.
  questions:
    5:
      ask: And to a linearizable read?
      choices: ["5", "10", "Nothing"]
      answer: 2
      why:
        - That is the true balance, but n3 is cut off and cannot learn it.
        - A linearizable read must reflect every transfer that finished before it began, and A has finished.
        - n3 cannot reach the leader to check that its copy is up to date. It gives no answer rather than a wrong one.

- name: plain-commit
  title: All or nothing
  about: "Two-phase commit: votes, then the decision."
  answers:
    - How does two-phase commit (2PC) give atomicity, the A of ACID?
    - What does it mean that a participant is in doubt?
  bank: 3x1
  moves: [pay 1 1-6.11 4]
  card: 3
  captions:
    0: Account 1 is about to pay 4 each to accounts 6 and 11. Each is on another node, here a cluster of its own. All three must change, or none.
    1: Phase one. The coordinator, n1, asks the participants to vote. It holds account 1 and so takes part too, with a prepare record of its own.
    2: n2 writes a prepare record, and with it checks and locks account 6. Now it can commit even after a crash. Only then does it vote yes.
    3: n3 does the same. From its yes until it hears the decision, a participant is in doubt.
    4: Phase two. Every vote is yes, so n1 writes the commit record. That is the commit point. Then it tells the client and the participants.
    5: n2 writes a commit record, releases its lock, and sends its acknowledgement.
    6: So does n3.
    7: With both acknowledgements, n1 writes the end record. It never needs to send this decision again.
  questions:
    3:
      ask: What may it do alone?
      choices: ["Commit", "Abort", "Neither"]
      answer: 2
      why:
        - It knows only its own vote. Another participant may have voted no.
        - For all it knows, every vote was yes, and the coordinator has committed.
        - The decision may be either, so it keeps its lock and waits.

- name: one-no
  title: Three clusters, one no
  about: The votes differ.
  answers:
    - What happens if one participant votes no?
  bank: "1:1:1-10_2:2:6-2_3:3:11-10"
  moves: [pay 1 1.6-11 5, deliver 1-3 TxPrepare, deliver 3-1 TxVote]
  card: 4
  captions:
    0: Accounts 1 and 6 are about to pay 5 each to account 11, but account 6 has only 2.
    1: Cluster 1 coordinates. It locks account 1, and asks both participants whether they can commit.
    2: Cluster 3 can. It logs a prepare record, locks account 11, and votes yes.
    3: The yes arrives. To commit, the coordinator needs one from every participant.
    4: Account 6 has too little money, so cluster 2 locks nothing, and votes no.
    5: One no is enough. The coordinator logs an abort record, undoes its debit, and tells both participants.
    6: Cluster 2 has nothing to undo. It logs the abort and acknowledges it. In a textbook, it would have aborted as soon as it voted no.
    7: Cluster 3 has voted yes, and is told to abort. It takes back the +10 in its undo record, so account 11 has 10 again.
    8: Both acknowledgements have arrived, so the coordinator logs the end record. All three accounts are as they were.
  questions:
    4:
      ask: Who commits?
      choices: ["Clusters 1 and 3", "Only cluster 3", "Nobody"]
      answer: 2
      why:
        - Two-phase commit is no majority vote. Account 11 would get 10, of which only 5 were paid.
        - Its yes only says that it can commit. It must wait for the coordinator’s decision.
        - The coordinator may commit only if every participant votes yes.

- name: coordinator-restarts
  title: The coordinator restarts
  about: "Recovery in 2PC: it had not decided yet."
  answers:
    - May a coordinator abort after a crash?
  bank: 3x1
  variant: abort-on-restart
  moves: [pay 1 1-6.11 4, "2", kill 1, restart 1]
  card: 5
  captions:
    0: The coordinator is about to crash before it decides. It will recover as in most textbooks, which is the variant abort-on-restart.
    4: n1 crashes before the votes arrive. Its disk has no decision.
    5: n1 restarts, and finds no commit record, so nobody can have committed. With abort-on-restart, it logs an abort record, and then tells both.
    8: With both acknowledgements, n1 has logged the end record. The client, which lost n1 in the crash, asks again and gets the stored outcome.
    9: A has aborted although every vote was yes. Without this variant, n1 asks for the votes again, and commits. Both ways are safe.
  questions:
    4:
      ask: May it abort when it is back?
      choices: ["Yes", "No, both have voted yes"]
      answer: 0
      why:
        - It sends a decision only after logging it. So no participant has been told to commit.
        - A yes binds only the participant. The coordinator may abort until it has logged a commit record.

- name: told-one
  title: Only one is told
  about: A decision is lost on its way.
  answers:
    - May a participant that has voted yes abort after a timeout?
  bank: 3x1
  moves: [pay 1 1-6.11 4, "3", drop 1-3 TxDecision, kill 1]
  card: 8
  captions:
    0: Account 1 is about to pay 4 each to accounts 6 and 11. This time, the coordinator will crash after it has decided.
    4: Both votes are yes. The coordinator logs its commit record, and sends that decision to both participants.
    6: The coordinator dies. Its decision is on its way to cluster 2 only.
    7: Cluster 2 commits. Cluster 3 hears nothing, and stays in doubt.
    8: It must not abort, since another may have committed, as cluster 2 has. It asks the coordinator, and nobody answers.
    9: Cluster 3 is blocked. Cluster 2 could tell it, but in this bank a participant asks only the coordinator. The next story changes that.
  questions:
    7:
      ask: May it abort after a timeout?
      choices: ["Yes", "No"]
      answer: 1
      why:
        - Cluster 2 has committed. If cluster 3 aborted, account 1 would have paid 8, and only 4 would arrive.
        - With its yes, it gave up the right to abort on its own. The decision may be commit, as it is here.

- name: ask-a-peer
  title: Participants ask each other
  about: "A termination protocol: one has the decision."
  answers:
    - Can a participant learn the decision from another?
  bank: 3x1
  variant: ask-peers
  moves: [pay 1 1-6.11 4, "3", drop 1-3 TxDecision, kill 1]
  card: 9
  captions:
    0: Again, only one participant will hear the decision. But with the variant ask-peers, one that stays in doubt also asks the others.
    8: n3 has waited too long. It asks the coordinator, which is down, and n2.
    9: n2 has a commit record, and passes that decision on.
    11: A has committed everywhere while the coordinator is down. That took only one participant that had heard the decision.
  questions:
    8:
      ask: May it act on n2’s answer?
      choices: ["Yes", "Only on n1’s"]
      answer: 0
      why:
        - n2 only repeats what the coordinator has decided, and a decision never changes.
        - Only n1 makes the decision, but whoever has heard it can pass it on.

- name: all-in-doubt
  title: All are in doubt
  about: Why two-phase commit blocks.
  answers:
    - Why is two-phase commit a blocking protocol?
  bank: 3x1
  variant: ask-peers
  moves: [pay 1 1-6.11 4, "3", drop 1-2 TxDecision, drop 1-3 TxDecision, kill 1]
  card: 9
  captions:
    0: The participants still ask each other. This time, the decision will reach neither of them.
    11: n2 does not know either. Both have voted yes, and neither has the decision.
    12: n2 and n3 are blocked, although they ask each other. They would have seen just the same if n1 had logged an abort. No node that is up knows.
  questions:
    11:
      ask: What can they do together?
      choices: ["Commit", "Abort", "Only wait"]
      answer: 2
      why:
        - You can see n1’s commit record, but they cannot. n1 might have missed a vote, and aborted.
        - n1 has committed, and has told the client. Account 1 would have paid 8 that never arrive.
        - Either decision may be on n1’s disk, so they keep their locks until n1 is back.

- name: not-yet-voted
  title: Cooperative termination
  about: One participant has not voted.
  answers:
    - When may participants abort without the coordinator?
  bank: 3x1
  variant: cooperative
  moves: [pay 1 1-6.11 4, hold 1-3 TxPrepare, "1", kill 1, "3", deliver 1-3 TxPrepare]
  card: 6
  captions:
    0: A peer can help even if nobody has a decision. Textbooks call this cooperative termination, and the variant cooperative plays it.
    2: The request for n3’s vote is held up.
    4: The coordinator dies before it has decided. n2 is in doubt, and n3 has not heard of A.
    5: n2 has waited too long. It asks the coordinator, which is down, and n3.
    6: n3 has not voted yes, so it may still abort on its own. First it logs an abort record, and then it tells n2.
    7: Without n3’s yes, A can never commit. So n2 aborts too, and releases its lock.
    8: The request reaches n3 after all. n3 finds its abort record, and must vote no. That is why it logged the record before it answered.
    9: Both participants have ended A without the coordinator. Only n1’s own account and the client wait until n1 is back.
  questions:
    5:
      ask: What does n3 answer?
      choices: ["Commit", "Abort", "Don’t know"]
      answer: 1
      why:
        - A commit needs every participant’s yes, and n3 has not given its own.
        - Nobody can have committed without n3’s yes. By never giving it, n3 makes sure that nobody will.
        - That would be safe, but n2 would stay blocked for no reason. Only a peer that is in doubt itself has to say so.

- name: no-voter-returns
  title: The one that knows is down
  about: Cooperative termination can block.
  answers:
    - When does cooperative termination still block?
  bank: "1:1:1-10_2:2:6-2_3:3:11-10"
  variant: cooperative
  moves: [pay 1 1.6-11 5, "2", kill 1, kill 2, "2", restart 2]
  card: 7
  captions:
    0: Accounts 1 and 6 are about to pay 5 each to account 11, but account 6 has only 2. The participants use cooperative termination.
    2: n2 votes no. Without its yes, A cannot commit. But so far, only n2 knows of that vote.
    4: The coordinator dies before the votes arrive.
    5: So does n2.
    6: n3 has waited too long. It asks the coordinator and n2, and neither answers.
    7: n3 is blocked. It would have seen just the same if n2 had voted yes, and n1 had committed.
    8: n2 is back. Its disk shows that it has not voted yes.
    9: n3 keeps asking.
    10: n2 has not voted yes, so it logs an abort record, and tells n3. In a textbook, it would have logged that with its no.
    12: A participant in doubt is blocked until it reaches somebody who has the decision, or who has not voted yes.
  questions:
    6:
      ask: May n3 abort now?
      choices: ["Yes", "No"]
      answer: 1
      why:
        - You have seen n2’s no, but n3 has not. Silence does not tell it how n2 has voted.
        - For all it knows, n2 has voted yes, and both have committed before they crashed.

- name: across-clusters
  title: Paxos underneath
  about: A cross-shard transaction on replicas.
  answers:
    - How does two-phase commit run on top of Paxos?
    - What is the commit point of a cross-shard transaction?
  bank: 2x3
  moves: [pay 1 1-6 5]
  card: 6
  scenario: across-clusters
  captions:
    0: One dead node can block two-phase commit. So now coordinator and participant are three nodes each, and Paxos chooses every record.
    1: The payer’s cluster coordinates a two-phase commit. Its leader proposes the prepare record, and asks the other cluster whether it can commit.
    3: n1 learns that the prepare record is chosen, and applies it. Account 1 is locked and debited. An abort would undo that.
    8: A majority has accepted the commit record, so it is chosen. This is the commit point, though no node knows it yet.
    9: n1 learns it, and releases the lock. It tells the client, and cluster 2.
    13: Each cluster has a prepare and a commit record, now on three disks. The end record notes that cluster 1 has the acknowledgement.
  questions:
    7:
      ask: What is the commit point?
      choices: ["The yes vote", "Slot 3 is chosen", "Cluster 2 is told"]
      answer: 1
      why:
        - A yes binds only the participant. The coordinator may still abort.
        - From then on, every leader of cluster 1 will find the decision in its log, whichever node crashes.
        - Cluster 2 only learns the outcome. If that message is lost, A is committed all the same.

- name: coordinator-dies
  title: The coordinator’s leader dies
  about: A transfer is half done.
  answers:
    - How does a replicated coordinator avoid blocking?
  bank: "1:1.2.3:1-10_2:4:6-10"
  moves: [pay 1 1-6 5, until 2 vote, kill 1]
  card: 12
  scenario: coordinator-dies
  captions:
    0: A lone coordinator that dies can block two-phase commit. This one is a cluster of three.
    5: The coordinator’s leader dies, and the vote is lost with it.
    8: n3 stands for election, and sends Prepare. That message belongs to Paxos, and has nothing to do with a prepare record.
    12: The new leader finds A’s prepare record in the log, without a decision. It takes A up, and asks for the vote again.
    16: n3 learns that the commit record is chosen, so A has committed. It releases the lock, and tells cluster 2.
    18: A has committed without any help from the client. When that asks again, it only gets the stored outcome.
  questions:
    5:
      ask: What becomes of A?
      choices: ["It waits for n1", "A new leader finishes it"]
      answer: 1
      why:
        - The coordinator is the whole cluster. n2 and n3 are a majority, and both have A’s prepare record.
        - A’s prepare record is chosen in the log, so any new leader finds it, and can ask for the vote again.

- name: blocking
  title: The coordinator falls silent
  about: It loses two of its three nodes.
  answers:
    - When does two-phase commit block despite Paxos?
  bank: 2x3
  moves: [pay 1 1-6 5, until 2 vote, kill 1, kill 2]
  card: 10
  captions:
    0: A transfer between clusters is about to lose its coordinator at the worst moment.
    7: The coordinator’s leader dies before the vote arrives.
    8: A second node dies. Cluster 1 has no majority, and can decide nothing.
    10: Cluster 2 can only ask. But n3 cannot answer, since for all it knows, n1 and n2 have chosen a commit record without it.
    11: Cluster 2 is blocked. Account 6 stays locked until cluster 1 has a majority again. Click n2, restart it, and play on.
  questions:
    8:
      ask: May cluster 2 abort?
      choices: ["Never on its own", "Yes, after a timeout"]
      answer: 0
      why:
        - It has voted yes, so for all it knows, cluster 1 has committed. It must keep its lock and wait.
        - A timeout does not tell it whether cluster 1 fell silent before or after committing.

- name: overdraft
  title: The coordinator has a vote too
  about: Its own part cannot commit.
  answers:
    - What happens to a transfer with insufficient funds?
  bank: 2x3
  moves: [pay 1 1-6 15]
  card: 6
  captions:
    0: Account 1 has 10, and is about to pay 15 to account 6. Cluster 1 coordinates, but it also has a part of its own in the transfer.
    1: All parts prepare at the same time. Cluster 1 proposes its own prepare record, and asks cluster 2 for its vote.
    3: Account 1 has too little money, so cluster 1’s own vote is no. One no is enough, so it aborts A without waiting for the other vote.
    4: Cluster 2 gets the request for its vote. It does not know yet that A has aborted.
    6: Cluster 2 can do its part. It locks account 6, and votes yes. The 15 are only provisional, and nobody can spend them.
    7: The abort arrives. Like a commit, it must survive a crash, so its record needs a Paxos round.
    9: Cluster 2 undoes its part. Account 6 goes back to 10, and is unlocked.
    10: The yes has reached the coordinator, but a decision never changes.
    11: Both accounts are as they were. With a yes, a participant only promises to commit if it is told to.
  questions:
    4:
      ask: How will cluster 2 vote?
      choices: ["Yes", "No"]
      answer: 0
      why:
        - A participant judges only its own part, and account 6 can take the money. A yes alone commits nothing.
        - Cluster 2 does not know the balance of account 1. Only the coordinator sees all the votes.

- name: write-ahead
  title: The write-ahead rule
  about: Why write the record before the answer?
  answers:
    - Why is a record written before the answer is sent?
    - What is lost in a crash just before the write, and just after it?
    - How does a write-ahead log (WAL) make a commit durable, the D of ACID?
  bank: 1x1
  moves: [stall 1, pay 1 1-2 5, kill 1, restart 1, stall 1, retry 1, kill 1 written, restart 1, retry 1]
  card: 2
  captions:
    0: A node keeps its balances in memory, which a crash erases. On its disk it keeps a write-ahead log (WAL), with a record of each change.
    1: A disk write takes a moment. We stall the disk, to look at that moment.
    2: A client sends the transfer A. Its record is in memory, and waits for the disk.
    3: n1 crashes just before the write, and the record is lost. Had n1 answered “committed”, the client would now rely on a payment that is gone.
    4: n1 restarts, and its log has no trace of A. That does no harm, for nobody was told that A had committed. The client still waits.
    5: Once more. We stall the disk.
    6: The client sends A again. In a textbook, the balances in memory would have changed by now; here they too wait for the write.
    7: This time the write completes, and n1 crashes just after it, before it has answered.
    8: n1 restarts, finds the record, and redoes it. The money has moved. Only the answer was lost.
    9: The client asks again. Redoing the record has also brought A’s outcome back, so n1 answers, and does not pay twice.
    10: So write first, then answer, because a confirmed payment must survive a crash. A crash before the write loses the request, and one after it only the answer.
  questions:
    2:
      ask: May n1 answer “committed” now?
      choices: ["Yes", "Only after the write"]
      answer: 1
      why:
        - A crash now would erase a payment that the client relies on.
        - An answer cannot be taken back, so what it promises must survive a crash. That is durability.
    7:
      ask: Is A lost?
      choices: ["Yes", "No"]
      answer: 1
      why:
        - The disk survives the crash, and the record holds both changes.
        - A committed when its record reached the disk, although nobody has been told.

- name: redo
  title: Redo and checkpoints
  about: What does recovery repeat after a crash?
  answers:
    - What does a node redo when it restarts?
    - What does a checkpoint spare it in crash recovery?
  bank: 1x1
  moves: [pay 1 1-2 5, pay 1 1-2 3, kill 1, restart 1, checkpoint 1, pay 1 2-1 4, kill 1, restart 1]
  card: 4
  captions:
    0: Every account starts with 10. Watch what reaches the disk when money moves.
    1: A commits. Its record is on disk, but the new balances are only in memory.
    2: B commits too. Each transfer costs one short write at the end of the log, and no balance is written. Textbooks call this no-force.
    3: n1 crashes, and the balances are gone.
    4: n1 starts from 10 and 10, and redoes every record in the log’s order, A and then B. The longer the log, the longer that takes.
    5: So from time to time it writes a checkpoint, a copy of its state. A change gets there only after its record is on disk, as the write-ahead rule demands.
    6: C commits. Its record comes after the checkpoint, which stays as it is.
    7: n1 crashes again.
    8: n1 loads the checkpoint, 2 and 18, and redoes only C. The checkpoint spares it all earlier records, which may therefore be deleted.
    9: A textbook’s record holds new values, so redoing it twice does no harm. Ours holds a change, so redo must start exactly where the checkpoint ends.
  questions:
    3:
      ask: How does it get them back?
      choices: ["From the clients", "From its log"]
      answer: 1
      why:
        - The clients have their answers, and will not send A or B again.
        - The log has every change in order, so repeating them gives the same balances.
    7:
      ask: Which records must it redo?
      choices: ["A, B and C", "Only C", "None"]
      answer: 1
      why:
        - The checkpoint’s balances already include A and B. They would be paid twice.
        - The checkpoint includes all that came before it, and nothing that came after.
        - C has committed, but the checkpoint does not include it.

- name: undo
  title: Abort and undo
  about: What is rolled back, and from which record?
  answers:
    - What does an abort undo, and from which record?
    - Does a restart cause the rollback of a prepared transaction?
  bank: 2x1
  moves: [pay 1 1-6 4, "1", drop 2-1 TxVote, kill 2, "2", restart 2]
  card: 2
  captions:
    0: Account 1 is about to pay 4 to account 6, on another node. The bank changes both balances before two-phase commit decides, so an abort must undo that.
    1: n1 logs a prepare record, which holds the change, −4. It debits and locks account 1, and keeps that change as an undo record.
    2: n2 does the same with +4, and votes yes. A textbook’s undo record holds the old value, 10; ours holds the change.
    3: The vote is lost.
    4: And n2 crashes. Its undo record was in memory, and is gone.
    5: n1 asks for the vote again, in vain.
    6: n1 gives up, and logs an abort record, which holds no amount. It takes back the −4 of its undo record. Account 1 has 10 again, and is unlocked.
    7: n2 restarts and redoes its prepare record, which rebuilds balance, lock and undo record. It has voted yes, so it may not undo A on its own.
    8: n1 sends its decision again.
    9: n2 logs the abort, and takes back the +4 of its undo record. Account 6 has 10 again, and is unlocked.
    10: An abort undoes its own changes on each node, from the undo record that the prepare record has made. It erases nothing from the log.
  questions:
    4:
      ask: Can it still undo A?
      choices: ["Yes", "No"]
      answer: 0
      why:
        - It voted only after the prepare record was on disk, and that says what to take back.
        - Whatever memory held about A can be rebuilt from the prepare record.

- name: strict-locking
  title: Strict two-phase locking
  about: How long is a lock held, and why?
  answers:
    - How long is a lock held, and what goes wrong without it?
    - How do the locks relate to strict two-phase locking (2PL)?
    - What is a dirty read, and why does isolation, the I of ACID, prevent cascading aborts?
    - Is the schedule serializable, and is it recoverable?
  bank: 2x1
  moves:
    [pay 1 1-6 5, "1", pay 2 6-7 15, "3", pay 1 1-6 5, "1", unlock 2 6, pay 2 6-7 5, cut 1-2, wait 1, mend 1-2]
  card: 3
  captions:
    0: Two transfers will need account 6. First they keep to the rule of locking, and then we break it.
    1: A pays 5 to account 6. A transfer takes its lock on an account with its prepare record, here on account 1.
    2: A locks account 6 too, which shows 15. But the +5 is not committed, and A may still abort.
    3: B wants to spend all 15, and waits for A’s lock.
    4: A commits, and n1 releases account 1. A has taken all its locks before releasing any. That is two-phase locking (2PL), which is not 2PC.
    5: The decision reaches n2, and only now does A release account 6. B runs. Holding each lock until commit or abort makes it strict 2PL.
    6: The result is that of A and then B, so it is serializable. Unlike a textbook’s, our locks are all exclusive. B waited for A’s, but ran in one step and so held none.
    7: Now without the rule. C pays another 5 to account 6.
    8: C has both locks, and account 6 shows 5 that are not committed.
    9: We release that lock by hand, before the decision. That is still two-phase locking, but no longer strict.
    10: "D sees the 5, spends them, and commits. That is a dirty read: D depends on C, which is undecided."
    11: The link fails, and C’s vote is lost.
    12: n1 has waited too long, and aborts C. Account 1 gets its 5 back.
    13: The link works again.
    14: The abort is on its way to n2.
    15: The undo takes back 5 that D has spent. D should abort too (a cascading abort), but has committed, so the schedule is not recoverable. Strict 2PL prevents this.
  questions:
    3:
      ask: Until when?
      choices: ["A has all its locks", "A’s decision is here"]
      answer: 1
      why:
        - A has them already, and may still abort. B would spend money that is then taken back.
        - A lock is held from the prepare record until this node has logged the commit or the abort.
    14:
      ask: What will account 6 have?
      choices: ["0", "5", "−5"]
      answer: 2
      why:
        - A textbook’s undo would put back the old value, 0, and account 7 would keep 5 that nobody has paid. Ours takes back the change.
        - D has spent those, and the abort adds nothing.
        - It has 0, and C’s undo record says to take back 5.

- name: lock-conflict
  title: Deadlock and wait-die
  about: Two transfers cross. Who is aborted?
  answers:
    - How do two transfers deadlock?
    - Whom does wait-die abort, and what are the timestamps for?
  bank: 2x1
  moves: [pay 1 1-6 5, pay 2 6-1 3]
  card: 3
  scenario: hot-account
  captions:
    0: Two transfers are about to need the same two accounts, in opposite order. Each gets a timestamp on arrival, and the earlier one is the older.
    1: A arrives first. It locks its payer, account 1, and asks n2 for account 6.
    2: B is younger. It locks account 6, and asks for account 1. If each waited for the other’s lock, that would be a deadlock.
    3: "The rule is wait-die: whoever asks for a lock waits if it is older than the holder, and dies if it is younger. A is older, so it waits for B."
    4: "B asks for the lock of the older A, so it dies: n1 votes no. Waits lead only from older to younger, so they never form a cycle."
    5: B aborts, which undoes its debit and frees account 6. A gets that lock, and n2 votes yes.
    6: A commits in cluster 1.
    7: And in cluster 2. B’s client may send a new transfer. A textbook would restart B with its old timestamp, so that it cannot starve.
    8: No deadlock. Unlike a textbook, we apply wait-die only to a transfer that holds a lock, as B did. One that holds none cannot close a cycle, so it may wait.
  questions:
    2:
      ask: Who gives way?
      choices: ["A, the older", "B, the younger"]
      answer: 1
      why:
        - If newcomers could push older transfers aside, a slow transfer might never finish.
        - Each holds a lock that the other needs. If only the older one may then wait, they cannot wait for each other.

- name: plain-move
  title: An account moves
  about: "Shard migration: freeze, copy, flip, activate."
  answers:
    - How does data migrate from one shard to another?
  bank: 2x1
  moves: [move 1 2, "4", pay 2 1-6 5]
  card: 1
  captions:
    0: Account 1 often pays account 6. In one cluster, they would need no two-phase commit, so account 1 is about to move. Each cluster is one node here.
    1: The source, n1, logs a freeze record. Account 1 takes no transfers now, so a copy of it stays right. n1 sends that copy.
    2: The destination, n2, logs the copy, and confirms it. Both disks have the account now.
    3: n1 logs the flip, which is the commit point of the move. It gives the account up, and tells n2. Until that arrives, nobody serves it.
    4: n2 hears of the flip. It logs an activate record, and serves account 1 from now on.
    5: "The upper bar shows the price: from freeze to activate, account 1 took no transfers. In return, it never had two owners."
    6: We tell the client of the new owner, and it sends A there. Both accounts are in cluster 2, so one record is enough.
  questions:
    2:
      ask: May n2 serve it?
      choices: ["Yes, it has the balance", "Not yet"]
      answer: 1
      why:
        - n1 may never get the confirmation. It would then keep the account, and both could spend the same money.
        - n1 is still the owner, and may call the move off. n2 must wait until n1 has given the account up.

- name: write-in-a-move
  title: A transfer meets a move
  about: Its payer is frozen.
  answers:
    - Can an account be read or written during its migration?
  bank: 2x1
  moves: [move 1 2, pay 1 1-6 5, "1", read 1 1]
  card: 3
  captions:
    0: Account 1 is about to move. A client will want to pay from it meanwhile.
    1: n1 freezes account 1, and sends a copy with a balance of 10. Next, a client will ask it to pay 5.
    2: n1 turns A away. That is no abort, for nothing is decided. The client waits a moment, and will ask again.
    3: n2 logs the copy. Next, the client will ask n1 for the balance.
    4: n1 still owns account 1, and answers the read B with 10.
    5: n1 logs the flip. From now on it answers no reads of account 1 either.
    7: The client asks again. n1 is no longer the owner, and names cluster 2.
    8: At the new owner, A commits.
    9: A was sent three times, and ran once. Each transfer of account 1 runs before the freeze or after the move.
  questions:
    1:
      ask: May n1 run that transfer?
      choices: ["Yes, it is the owner", "No"]
      answer: 1
      why:
        - The copy has left with 10. Account 6 would get 5, and account 1 would arrive with all its money.
        - The copy would miss it. n2 goes on from the copied balance, so that must not change any more.
    3:
      ask: May n1 answer?
      choices: ["Yes", "No, it is frozen"]
      answer: 0
      why:
        - Between freeze and flip, no cluster can change account 1. So n1’s balance is the true one.
        - The freeze protects the copy, and a read changes nothing.

- name: old-map
  title: A client with an old map
  about: Its shard map names the former owner.
  answers:
    - What if a client’s shard map is stale?
  bank: 2x1
  moves: [move 1 2, "4", pay 1 1-6 5, "1", pay 2 1-6 3]
  card: 3
  captions:
    0: A client has a map that says which cluster owns each account. Account 1 is about to move, and nobody will tell the client.
    3: With the flip, n1 gives account 1 up, and notes where it has gone.
    5: The move is over. The client’s map still says cluster 1, so it will send its next transfer there.
    6: n1 checks that it owns the payer. It does not, so it turns A away, and names cluster 2. The client updates its map.
    7: The client sends A to cluster 2, where it commits.
    8: With the new map, B goes to the owner at once.
    9: The old map has cost one detour. So a move need not wait until all clients know of it.
  questions:
    5:
      ask: What harm can that do?
      choices: ["n1 pays from an old balance", "Only a delay"]
      answer: 1
      why:
        - n1 has logged the flip, and runs nothing on an account that it does not own.
        - The map is only a hint. Each cluster knows from its own log what it owns, and refuses the rest.

- name: retry-after-a-move
  title: A retry at the new owner
  about: Exactly once, also across a migration.
  answers:
    - How does a retried request run exactly once (idempotence)?
  bank: 2x1
  moves: [pay 1 1-2 5, move 1.2 2, "4", retry 2]
  card: 5
  captions:
    0: A client that misses an answer sends its transfer again, under the same id. Meanwhile, the accounts may have moved.
    1: A commits, and n1 stores that outcome under A’s id. Suppose that the client overlooks the answer.
    2: Accounts 1 and 2 begin to move, and n1 sends their copy.
    6: n2 has never run A. Now we tell the client of the new owner, and it sends A again.
    7: The copy has brought the stored outcomes of account 1’s transfers. n2 finds A among them, and only answers.
    8: A move takes along more than balances. Whoever owns a payer must also know which of its transfers have run.
  questions:
    6:
      ask: What must n2 do?
      choices: ["Run A", "Answer “committed”", "Answer “aborted”"]
      answer: 1
      why:
        - Account 1 has 5 left, so it would pay a second time.
        - A has run, and a retry gets the first outcome. So that outcome must have moved with the payer.
        - The money has been paid. A client that believed this answer might pay again with a new transfer.

- name: crash-before-the-flip
  title: A crash before the flip
  about: The destination falls silent.
  answers:
    - When may a migration be rolled back?
  bank: 2x1
  moves: [move 1 2, "1", drop 2-1 MoveReply 2, kill 2, "2", restart 2]
  card: 4
  captions:
    0: Account 1 is about to move, and the destination is about to fail.
    3: The confirmation is lost.
    4: And n2 crashes, with the copy on its disk.
    5: n1 sends the copy again, in vain. Account 1 is still frozen.
    6: n1 has waited long enough, and logs a rollback. It keeps account 1, which takes transfers again.
    7: n2 is back, and finds the copy. It knows of no flip, so it does not serve the account.
    9: n2 hears of the rollback, and drops its copy.
    10: The move has failed, and nothing is lost. Account 1 is where it was, with its balance.
  questions:
    5:
      ask: May n1 call the move off alone?
      choices: ["Yes", "No, n2 may have the copy"]
      answer: 0
      why:
        - n2 serves the account only after a flip, and n1 has logged none. So n1’s log alone decides.
        - It has, but a copy gives it no right to the account. Only n1’s flip would.

- name: crash-after-the-flip
  title: A crash after the flip
  about: Nobody serves the account.
  answers:
    - What is the commit point of a migration?
  bank: 2x1
  moves: [move 1 2, "2", drop 1-2 MoveFlip, kill 1, "1", restart 1]
  card: 5
  captions:
    0: Account 1 is about to move. This time the source will crash, just after the commit point.
    4: The news of the flip is lost.
    5: n1 crashes. n2 has the copy, and hears nothing more.
    6: n2 must wait, like a participant in doubt. Nobody serves account 1.
    7: n1 finds the flip on its disk, and sends the news again.
    9: After the flip, a move can only go forward. The crash has made the gap longer, and has lost nothing.
  questions:
    5:
      ask: May it take over after a timeout?
      choices: ["Yes", "No"]
      answer: 1
      why:
        - You can see the flip, but n2 cannot. n1 might have rolled back, and be serving account 1 behind a broken link.
        - To n2, a flip and a rollback look the same until it hears from n1. If n2 took over after a rollback, there would be two owners.
    6:
      ask: May n1 take it back after a restart?
      choices: ["Yes, n2 has not taken over", "No"]
      answer: 1
      why:
        - n1 cannot know that. Its news might have arrived, and n2 might have paid from account 1 since.
        - The flip is on its disk, and is final. For all n1 knows, n2 serves the account already.

- name: batch-moves
  title: A move on top of Paxos
  about: Each record takes a round.
  answers:
    - How does a migration run between replicated shards?
  bank: 2x3
  moves: [move 1 2, "2", pay 1 1-6 3]
  card: 7
  scenario: learn-and-move
  captions:
    0: One dead node can leave an account unserved. So now source and destination are three nodes each, and Paxos chooses every record of the move.
    3: n1 learns that the freeze is chosen. Account 1 takes no transfers now, and its copy leaves.
    9: A majority has accepted the flip, so it is chosen. This is the commit point, and the move can no longer be rolled back.
    10: n1 learns that, and cluster 1 gives the account up.
    11: n4 hears of the flip. Cluster 2 needs a round too before it serves the account, so n4 proposes “activate”.
    14: Cluster 1 has closed the move with an end record. The client asks n1 again, and is referred to cluster 2.
    15: The client sends A to the new owner. Both accounts are here now, so one log entry is enough.
    18: At no time did the account have two owners, and the transfer that met the move ran once.
  questions:
    3:
      ask: Why must transfers wait?
      choices: ["The copy would miss them", "Cluster 2 is the owner"]
      answer: 0
      why:
        - Cluster 2 goes on from the copied balance. A later payment in cluster 1 would be missing there.
        - Cluster 1 owns the account until it logs the flip. That is why it still answers reads.

- name: batch-rolled-back
  title: A move is interrupted
  about: The network fails halfway.
  answers:
    - Who owns an account if the network fails during its migration?
  bank: 2x3
  moves: [move 1 2, until 2 copy chosen, cut 1-4, until 1 rollback chosen, mend 1-4]
  card: 8
  scenario: leader-dies-in-a-move
  captions:
    0: An account is about to move, and the network is about to fail halfway.
    7: The link between the clusters is cut, and the confirmation is lost. Both clusters now have the account’s data.
    11: n1 learns that the rollback is chosen. Cluster 1 keeps account 1, which takes transfers again.
    14: n4 hears of the rollback, and proposes to drop the copy.
    16: n4 learns that “drop” is chosen, and forgets the copy. Cluster 2 has never been the owner.
    17: Account 1 is where it was, with its balance.
  questions:
    7:
      ask: Who owns it?
      choices: ["Cluster 1", "Cluster 2", "Both"]
      answer: 0
      why:
        - The owner changes only when cluster 1 logs the flip, and it has not done that.
        - It has only a copy, which it may not use until it hears that cluster 1 has given the account up.
        - Two owners could each spend the same money. An account never has more than one.
