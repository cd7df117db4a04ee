# The exercises of Learn, in the order of its chapters. docs/reference/exercises.md has the format.
- name: one-is-missing
  title: One node is missing
  level: easy
  task: Get X chosen while n3 is down. Then let n3 learn it.
  one: 3
  start: [kill 3]
  goal: [X is chosen while n3 is down, n3 knows X]
  hints:
    - Click n1 and propose X. Each + then delivers a message.
    - Two of three are a majority. The proposer’s Chosen waits until you restart n3.
  solution: [prepare 1 X, deliver 1-2 Prepare, accept 1 2, restart 3, learn 1 3]
  must_pass:
    - [prepare 2 X 1, accept 2 1, restart 3, prepare 3 Z 1, prepare 3 Z 1, accept 3 1]
  must_fail:
    - [restart 3, prepare 1 X 2, accept 1 2, learn 1 3]
    - [prepare 1 X 2, accept 1 2, restart 3, accept 1 3]
    - [prepare 1 Y 2, accept 1 2, restart 3, learn 1 3]
    - [restart 3, prepare 1 X 3, accept 1 3, kill 3, restart 3, learn 1 3]

- name: head-start
  title: A head start
  level: easy
  task: n1 and n2 have accepted X. Get Y chosen.
  one: 5
  start: [prepare 1 X 2.3, accept 1 2]
  goal: [Y is chosen]
  hints:
    - A proposer keeps its own value only if no promise reports one.
    - Which three nodes have accepted nothing?
  solution: [prepare 5 Y, deliver 5-4 Prepare, deliver 5-3 Prepare, accept 5 4, accept 5 3]
  must_pass:
    - [prepare 3 Y 4.5, accept 3 1.2]
  must_fail:
    - [prepare 5 Y 2.4, accept 5 3.4]
    - [prepare 5 Y 3.4, accept 5 4]
    - [accept 1 3, prepare 5 Y 3.4, accept 5 3.4]

- name: against-its-will
  title: Against its will
  level: medium
  task: Make n5, which wants Y, propose X, although nothing is chosen yet.
  one: 5
  goal: [n5 wants Y and n5 proposes X and nothing is chosen]
  hints:
    - n5 cannot tell whether a value that is reported to it is chosen.
    - Let one other node accept X first. Then let n5’s Prepare reach that node.
  solution: [prepare 1 X, deliver 1-2 Prepare, deliver 1-3 Prepare, prepare 5 Y, deliver 5-1 Prepare, deliver 5-4 Prepare]
  must_pass:
    - [prepare 5 X 1.2, prepare 5 Y 3.4]
  must_fail:
    - [prepare 1 X 2.3, accept 1 2.3, prepare 5 Y 1.4]
    - [prepare 1 X 2.3, prepare 5 Y 2.4]
    - [prepare 5 Y, prepare 5 X 1.4]

- name: livelock
  title: Livelock
  level: medium
  task: Get an Accept of n1 refused, then one of n3, then one of a new ballot of n1, with nothing chosen. Only a node’s latest ballot counts.
  one: 3
  allowed: [prepare 1, prepare 3]
  goal: [n1 is refused, n3 is refused, n1 is refused and nothing is chosen]
  hints:
    - A node refuses an Accept if it has promised a higher ballot in the meantime.
    - Both need n2. Let each one’s Prepare reach it just before the other’s Accept.
  solution: [prepare 1 X 2, prepare 3 Y 2, accept 1 2, prepare 1 X 2, accept 3 2, prepare 3 Y 2, accept 1 2]
  must_pass:
    - [prepare 1 Z 2, prepare 3 Y 2, accept 1 3, prepare 1 Z 2, accept 3 1, prepare 3 Y 2, accept 1 3]
  must_fail:
    - [prepare 1 X 2, prepare 3 Y 2, accept 1 2, prepare 1 X 2, accept 3 2, accept 1 2]
    - [prepare 1 X 2, prepare 3 Y 2, accept 1 2, prepare 1 X 2, accept 3 2, prepare 3 Y 2, accept 3 2, accept 1 2]
    - [prepare 1 X 2, prepare 3 Y 2, accept 1 2, prepare 1 X 2, accept 3 2, prepare 3 Y 2, deliver 1-3 Prepare]

- name: majority-is-not-chosen
  title: Three of five
  level: exam
  task: Let three of five nodes hold X at once, and still get Y chosen.
  one: 5
  goal: [X is accepted by 3 nodes, Y is chosen]
  hints:
    - A value is chosen only if a majority accepts it in one ballot. Spread X over two.
    - Between the two ballots of X, let one node accept Y.
    - The last proposer must hear of Y, and of no X from a higher ballot.
  solution: [prepare 1 X 4.5, prepare 2 Y 4.5, prepare 3 Z 1.4, accept 3 4, prepare 5 Y 1.2, accept 5 1.2]
  must_pass:
    - [prepare 1 X 2.3, accept 1 2, prepare 4 Y 3.5, prepare 5 X 1.3, prepare 3 Z 1.4, accept 3 2.5]
  must_fail:
    - [prepare 1 X 4.5, prepare 2 Y 4.5, prepare 3 Z 1.4, prepare 5 Y 1.2, accept 5 1.2]
    - [prepare 1 X 4.5, prepare 2 Y 4.5, prepare 3 Z 1.4, accept 3 4, prepare 5 Y 2.4, accept 5 1.2]
    - [prepare 1 X 4.5, prepare 2 Y 4.5, prepare 3 Z 1.4, accept 3 4, prepare 5 Y 1.2, accept 5 1]

- name: one-ballot-on-disk
  title: Only one ballot on disk
  level: exam
  task: These nodes do not store the ballot in which they accepted. Get X chosen, and then Y too.
  one: 3
  rule: accepted-ballot
  goal: [X is chosen, Y is chosen]
  hints:
    - After a restart, an old value can look newer than the chosen one.
    - Let one node accept Y, and the others choose X. Then let the first promise again, and restart.
  solution: [prepare 1 Y 2, prepare 2 X 3, accept 2 3, prepare 3 Z 1 lost, restart 1, prepare 1 Y 2, accept 1 2]
  must_pass:
    - [prepare 1 Y 2, prepare 3 X 2, accept 3 2, prepare 1 Z, kill 1, restart 1, prepare 1 Z 3, accept 1 3]
  must_fail:
    - [prepare 1 Y 2, prepare 2 X 3, accept 2 3, prepare 3 Z 1 lost, prepare 1 Y 2, accept 1 2]
    - [prepare 1 Y 2, prepare 2 X 3, accept 2 3, restart 1, prepare 1 Y, prepare 1 Y 2, accept 1 2]
    - [prepare 1 X 2, prepare 2 Y 3, accept 2 3, prepare 3 Z 1 lost, restart 1, prepare 1 X 2, accept 1 2]

- name: old-balance
  title: An old balance
  level: easy
  task: Without any fault, read the old balance of account 1 or 2 after A has committed.
  bank: 1x3
  start: [pay 1 1-2 5]
  allowed: [read, peek]
  goal: [A commits, a read returns an old balance]
  hints:
    - Go forward beat by beat. Who has applied A when the client is told?
    - At that beat, ask a follower for its own copy.
  solution: [2, peek 2 1]
  must_pass:
    - [3, peek 3 1]
    - [2, peek 2 2]
  must_fail:
    - [1, peek 2 1]
    - [2, read 2 1]
    - [4, peek 2 1]

- name: two-leaders
  title: Two leaders
  level: medium
  task: Let n2 lead and commit a transfer, while n1 believes that it still leads.
  bank: 1x3
  goal: [n1 leads and n2 leads, n2 commits a transfer while n1 leads]
  hints:
    - A leader steps down when it hears of a higher ballot. So n1 must hear nothing.
    - Cut n1 off, fire n2’s timer, and send n2 a transfer as soon as it leads.
  solution: [isolate 1, stand 2, until 1 NEW-VIEW chosen, pay 2 1-2 5]
  must_pass:
    - [cut 1-2, cut 1-3, stand 2, 2, pay 2 3-4 1]
    - [isolate 1, pay 1 1-2 5, stand 2, 4, pay 2 1-2 3]
  must_fail:
    - [stand 2, until 1 NEW-VIEW chosen, pay 2 1-2 5]
    - [isolate 1, stand 2, until 1 NEW-VIEW chosen, kill 1, pay 2 1-2 5]
    - [isolate 1, stand 2, until 1 NEW-VIEW chosen, pay 2 1-2 50]
    - [pay 1 1-2 5, 3, isolate 1, stand 2, 2, kill 2]
    - [pay 1 1-2 5, 2, isolate 1, stand 2]

- name: no-op
  title: Nothing in a slot
  level: exam
  task: A is on its way. Get the next transfer, B, chosen before it, and then a no-op, without a crash.
  bank: 1x3
  start: [pay 1 1-2 5]
  allowed: [pay, deliver, hold, drop, stand]
  goal: [B is chosen and A is not chosen, a no-op is chosen]
  hints:
    - A new leader proposes a no-op for a gap for which no promise reports a value.
    - Keep A from n2 and n3. Then let one of them win an election without n1’s promise.
  solution: [hold 1-2 Accept, hold 1-3 Accept, pay 1 1-2 3, 1, stand 2, drop 2-1 Prepare]
  must_pass:
    - [drop 1-2 Accept, drop 1-3 Accept, pay 1 3-4 1, 1, stand 3, deliver 3-2 Prepare, deliver 2-3 Promise]
  must_fail:
    - [hold 1-2 Accept, hold 1-3 Accept, pay 1 1-2 3, 1, stand 2, drop 2-3 Prepare]
    - [hold 1-2 Accept, pay 1 1-2 3, 2, stand 2, drop 2-1 Prepare]
    - [hold 1-2 Accept, hold 1-3 Accept, stand 2, drop 2-1 Prepare]

- name: yes-and-abort
  title: A yes is not enough
  level: easy
  task: Let cluster 2 lock account 6 and vote yes. Then make A abort all the same.
  bank: 2x1
  start: [pay 1 1-6 5]
  allowed: [deliver, hold, drop, cut, mend]
  goal: [cluster 2 votes yes, A aborts]
  hints:
    - Until it has decided, a coordinator may always abort.
    - It asks again if a vote is lost, but it does not wait for ever.
  solution: [until 2 vote, cut 1-2]
  must_pass:
    - [1, hold 2-1 TxVote]
  must_fail:
    - [cut 1-2]
    - [1, drop 2-1 TxVote]
    - [2, cut 1-2]

- name: both-leaders-die
  title: Both leaders die
  level: medium
  task: Kill the leaders of both clusters while A holds both locks, and let A commit all the same.
  bank: 2x3
  start: [pay 1 1-6 5]
  allowed: [kill, stand]
  goal:
    - cluster 1’s leader crashes and cluster 2’s leader crashes while account 1 is locked and account 6 is locked
    - A commits
  hints:
    - A lock is an entry of its cluster’s log, so the next leader finds it.
    - Go forward until cluster 2 votes. Leave each cluster a majority.
  solution: [until 2 vote, kill 1, kill 4]
  must_pass:
    - [until 1 commit accepted, kill 4, kill 1, stand 2]
    - [stand 2, stand 5, until 2 vote, until 1 prepare chosen, kill 2, kill 5]
  must_fail:
    - [kill 1, kill 4]
    - [until 1 commit chosen, kill 1, kill 4]
    - [until 2 vote, kill 1, kill 4, kill 2]
    - [kill 4, until 2 vote, kill 1]
    - [stand 2, stand 5, until 2 vote, kill 1, kill 4]

- name: committed-and-blocked
  title: Committed, yet blocked
  level: exam
  task: Let the client hear that A has committed, and leave account 6 locked for good. Cluster 2 stays up.
  bank: 2x3
  start: [pay 1 1-6 5]
  allowed: [kill 1, kill 2, kill 3, drop]
  goal: [A commits, A is blocked]
  hints:
    - The client is told before cluster 2 is.
    - Cluster 2 asks for a decision that was lost. See to it that no node can answer.
  solution: [until 1 commit chosen, drop 1-4 TxDecision, kill 1, kill 2, kill 3]
  must_pass:
    - [kill 3, until 1 commit chosen, kill 1, drop 1-4 TxDecision]
  must_fail:
    - [until 2 vote, kill 1, kill 2]
    - [until 1 commit chosen, kill 1, kill 2, kill 3]
    - [until 1 commit chosen, drop 1-4 TxDecision, kill 1]

- name: undo-a-checkpoint
  title: Uncommitted, yet on disk
  level: medium
  task: Get A’s uncommitted change to account 6 into a checkpoint, and crash n2. Then let A abort, so that n2 must undo what it has loaded.
  bank: 2x1
  start: [pay 1 1-6 5]
  allowed: [checkpoint, kill, restart, deliver, hold, drop, cut, mend, wait]
  goal:
    - n2 writes a checkpoint while account 6 is locked
    - n2 crashes while account 6 is locked
    - A aborts and account 6 is not locked
  hints:
    - A checkpoint copies the state as it is, with locks and undo records. Go forward until n2 has voted, and click it.
    - n1 aborts if the vote does not reach it in time. After the crash, n2 must come back to hear that.
  solution: [until 2 vote, checkpoint 2, drop 2-1 TxVote, kill 2, wait 1, restart 2]
  must_pass:
    - [1, checkpoint 2, restart 2, wait 1]
  must_fail:
    - [checkpoint 2, 1, restart 2, wait 1]
    - [1, checkpoint 2, restart 2]
    - [1, restart 2, wait 1]
    - [1, checkpoint 2, drop 2-1 TxVote, kill 2]

- name: needless-death
  title: Wait-die without a deadlock
  level: exam
  task: Send a transfer B that wait-die aborts, although waiting would have been safe. A must commit, and never wait for a lock.
  bank: 2x1
  start: [pay 1 1-6 5]
  allowed: [pay]
  goal: [B gives way and A commits and A does not wait for a lock]
  hints:
    - Wait-die looks for no cycle. It only compares the ages of two transfers, and B is the younger.
    - B must ask for A’s account 1 from the other cluster, and must leave account 6 to A. Send it with the +.
  solution: [pay 2 7-1 3]
  must_pass:
    - [pay 2 8-1 1]
  must_fail:
    - [pay 2 6-1 3]
    - [pay 1 1-7 3]
    - [pay 2 7-2 3]
    - [4, pay 2 7-1 3]

- name: cool-it
  title: Cool it
  level: easy
  task: Cluster 3 is hot. Move accounts until the load is even, but let few transfers cross.
  map: newest
  start: [place directory]
  allowed: [move]
  goal: [each cluster has at most 8 accesses and at most 7 transfers cross]
  hints:
    - A large dot has many accesses. Two of the four must leave cluster 3, for different clusters.
    - Each busy account also has one quiet partner. Move it to that partner’s cluster.
  solution: [move 9 1, move 11 2]
  must_pass:
    - [move 12 2, move 10 1]
  must_fail:
    - [move 9 2, move 11 1]
    - [move 9 1, move 10 1]
    - [move 9 1]

- name: fill-the-fourth
  title: Fill the fourth
  level: medium
  task: A fourth cluster is empty. Give it its share with the fewest moves, and keep neighbours together.
  map: neighbours
  start: [place directory, add]
  allowed: [move]
  goal: [each cluster has at most 3 accounts and at most 3 accounts have moved and at most 5 transfers cross]
  hints:
    - Each old cluster must give up one account. One from the end of a range cuts fewer transfers.
    - Two of the three can be neighbours, although they come from different clusters.
  solution: [move 4 4, move 5 4, move 9 4]
  must_pass:
    - [move 2 4, move 2 1, move 12 4, move 1 4, move 8 4]
  must_fail:
    - [move 4 4, move 8 4, move 12 4]
    - [move 4 4, move 5 4]
    - [move 4 2, move 7.8 3, move 10.11.12 4]

- name: last-act
  title: The old owner dies
  level: medium
  task: Account 1 is moving. Kill n1 before cluster 2 owns the account, but so that it still arrives.
  bank: 2x1
  start: [move 1 2]
  allowed: [kill, deliver, hold]
  goal: [n1 is down, account 1 is in cluster 2]
  hints:
    - A copy is not enough. Cluster 2 waits until cluster 1 has given the account up.
    - A message that has left still arrives when its sender dies.
  solution: [until 1 flip chosen, kill 1]
  must_pass:
    - [2, hold 1-2 MoveFlip, kill 1, 1, deliver 1-2 MoveFlip]
  must_fail:
    - [kill 1]
    - [1, kill 1]
    - [3, kill 1]

- name: before-the-flip
  title: Between freeze and flip
  level: easy
  task: Account 1 is moving. Crash n1 between the freeze and the flip, and let the move finish all the same.
  bank: 2x1
  start: [move 1 2]
  allowed: [kill, restart]
  goal: [n1 crashes while account 1 is frozen, account 1’s move has finished]
  hints:
    - The freeze is on n1’s disk, so n1 finds the move again.
    - Only n1 can log the flip. It must come back.
  solution: [kill 1, restart 1]
  must_pass:
    - [1, restart 1]
  must_fail:
    - [2, restart 1]
    - [4, restart 1]
    - [kill 1]
    - [restart 2]

- name: copied-in-vain
  title: Copied in vain
  level: medium
  task: Let cluster 2 log its copy of account 1, and get the move rolled back all the same. Then move the account after all.
  bank: 2x1
  start: [move 1 2]
  allowed: [deliver, hold, drop, cut, mend, wait, move]
  goal: [account 1’s move has rolled back while account 1 is copied, account 1’s move has finished]
  hints:
    - The source flips only when it hears that the copy is logged, and it does not wait for ever.
    - Let ten seconds pass at n1 before the confirmation arrives. After the rollback, click account 1.
  solution: [until 2 copy chosen, wait 1, until 2 drop chosen, move 1 2]
  must_pass:
    - [1, drop 2-1 MoveReply 2, cut 1-2, 4, mend 1-2, until 2 drop chosen, move 1 2]
  must_fail:
    - [cut 1-2, until 1 rollback chosen, mend 1-2, move 1 2]
    - [1, drop 2-1 MoveReply 2]
    - [wait 1, 9, move 1 2]
    - [1, cut 1-2, until 1 rollback chosen, mend 1-2]

- name: unknown-flip
  title: A flip that nobody knows
  level: exam
  task: Kill cluster 1’s leader when the flip is chosen, but before any node knows that. Let the move finish all the same.
  bank: 2x3
  start: [move 1 2]
  allowed: [kill, stand]
  goal:
    - cluster 1’s leader crashes while account 1’s move has flipped and account 1 is frozen
    - account 1’s move has finished
  hints:
    - The flip is chosen as soon as a majority has accepted it. The account stays frozen until a node applies it.
    - The next leader finds the flip in a promise. Leave the cluster a majority.
  solution: [until 1 flip accepted, kill 1]
  must_pass:
    - [kill 6, until 1 flip accepted, kill 1, stand 2]
  must_fail:
    - [until 1 flip proposed, kill 1]
    - [until 1 flip chosen, kill 1]
    - [until 1 flip accepted, kill 1, kill 2]
    - [until 1 flip accepted, kill 2]

- name: first-moves
  title: The first two moves
  level: easy
  task: Work out the gains, and make the first two moves of a pass of FM. A cluster may hold four accounts.
  nets: A-B,A-Fx2,B-C-Fx2,C-Ex3,D-Fx2
  sides: "000111"
  limit: 4
  goal: [1 move is right, 2 moves are right]
  hints:
    - A gain is the weight of the nets that leave the cut, minus that of the nets that become cut. Two vertices tie.
    - After the first move one cluster is full, so the second move must leave it.
  solution: [move C, move F]
  must_pass:
    - [move E, move A]
  must_fail:
    - [move F, move C]
    - [move C, move D]
    - [move E, move B]

- name: whole-pass
  title: A whole pass
  level: medium
  task: Make a whole pass of FM, in which a cluster may hold four accounts. Then keep the best prefix.
  nets: A-Bx3,B-E-Fx2,B-Fx2,C-Dx3,C-F,D-F
  sides: "000111"
  limit: 4
  goal: [3 moves are right, the pass is complete, the best prefix is kept]
  hints:
    - After a move, only the vertices that share a net with it have a new gain.
    - The pass goes on while any vertex can move, even at a loss. Then look for the lowest cut in the table.
  solution: [move C, move E, move F, move A, move B, move D, keep 3]
  must_pass:
    - [move C, move F, move E, move A, move B, move D, keep 3]
  must_fail:
    - [move C, move E, move F, move A, move B, move D, keep 1]
    - [move C, move E, move F]
    - [move C, move E, move B]

- name: over-the-hill
  title: Over the hill
  level: exam
  task: Make a whole pass on this hypergraph, in which a cluster may hold five accounts. Then keep a best prefix.
  nets: A-Bx2,A-F,B-C-Ex3,B-E-Gx2,B-H,C-D,C-Ex2,C-Gx2
  sides: "00001111"
  limit: 5
  goal: [3 moves are right, the pass is complete, the best prefix is kept]
  hints:
    - A net of three leaves the cut only when its last vertex on one side moves.
    - The second move loses, but it makes room for a move that gains more.
  solution: [move E, move A, move G, move D, move H, move B, move F, move C, keep 3]
  must_pass:
    - [move E, move D, move G, move A, move H, move B, move F, move C, keep 5]
  must_fail:
    - [move E, move A, move G, move D, move H, move B, move F, move C, keep 1]
    - [move E, move A, move G, move D, move H, move B, move F, move C, keep 8]
    - [move E, move B]
