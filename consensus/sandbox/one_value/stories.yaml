# The first chapter of Learn. Beats count from 0; one without a caption keeps the sandbox's own.
- name: agreeing
  title: Three nodes agree
  about: "Basic Paxos: proposer, acceptor, learner."
  answers:
    - What are the two phases of Paxos, Prepare and Accept?
    - When is a value chosen, and who knows it?
  one: "3"
  moves: [prepare 1 X, deliver 1-2 Prepare, accept 1 2 late, deliver 2-1 Accepted, learn 1 2.3]
  card: 5
  captions:
    0: Nodes must agree on one of the values that are proposed, and never change their mind. Any node may crash, and any message may be late or lost.
    1: "n1 wants X, so it is a proposer. It numbers its attempt with a ballot, (1, n1), and asks for promises: Prepare."
    2: Every node is an acceptor. n1 and n2 have promised to refuse lower ballots, and report no earlier value. They are a majority, so n1 proposes X, and accepts it.
    3: n2 accepts X too. The Accept has not told it who else has accepted, and its own answer is still under way.
    4: X was chosen the moment a majority had accepted it in one ballot. Only now, with n2’s answer, does n1 know that. In the table, its box turns solid.
    5: Every node is also a learner. n1 tells the others what is chosen, even n3, which took no part.
  questions:
    3:
      ask: Who knows that X is chosen?
      choices: ["n1 and n2", "Only n1", "No node"]
      answer: 2
      why:
        - Each knows only of its own acceptance, and one acceptance is no majority.
        - n1 will know when n2’s answer arrives. Until then, its Accept may as well have been lost.
        - A majority has accepted X, so it is chosen. But no node has heard of both acceptances yet.

- name: without-prepare
  title: Without Prepare
  about: Why does Paxos need phase 1?
  answers:
    - Why does Paxos need Prepare and promises?
  one: "3"
  rule: prepare
  moves: [prepare 1 X 2, accept 1 2, prepare 3 Y 2, accept 3 2]
  card: 4
  captions:
    0: Acceptors cannot just keep the first value that they get, for X, Y and Z could each have one node for ever. So let a higher ballot replace a value, and try that without Prepare.
    1: n1 sends X at once, and accepts it.
    2: n2 accepts X too. Two of three are a majority, so X is chosen.
    3: n3 has heard nothing of that, and asks nobody. It sends Y, in the higher ballot (1, n3).
    4: n2 replaces X with Y, and Y is chosen too. A proposer must first find out what may have been chosen, and shut lower ballots out. That is what Prepare is for.
  questions:
    3:
      ask: What does n2 do?
      choices: ["It refuses Y", "It accepts Y"]
      answer: 1
      why:
        - n2 does not know that X is chosen. It refuses only lower ballots, and (1, n3) is higher.
        - An acceptor compares ballots, not values, and (1, n3) is above (1, n1).

- name: chosen-stays
  title: A second proposer
  about: Quorums intersect, so a chosen value stays.
  answers:
    - Why is a majority enough?
    - Why can a chosen value never change (safety)?
  one: "5"
  moves: [prepare 1 X 2.3, accept 1 2.3, prepare 5 Y, deliver 5-4 Prepare, deliver 5-3 Prepare, accept 5 3.4]
  card: 6
  captions:
    0: Five nodes, of which any three are a majority. n1 wants X, and n5 will want Y.
    3: n5 has heard nothing of X. It wants Y, and sends Prepare (1, n5).
    4: n4 promises, and has no value to report. n5 needs a third promise.
    5: Any two majorities share a node, here n3. Its promise reports X, so n5 must propose X in place of its own Y.
    6: X is chosen again. Once a value is chosen, every higher ballot can propose only that value.
  questions:
    4:
      ask: Can it get one that does not report X?
      choices: ["Yes", "No"]
      answer: 1
      why:
        - Only n1, n2 and n3 are left to ask, and all three have accepted X.
        - Three of the five nodes have accepted X, so any three nodes include one of them.

- name: maybe-chosen
  title: The proposer crashes
  about: Two of five have accepted.
  answers:
    - Why must a proposer adopt a value that may not be chosen?
  one: "5"
  moves: [prepare 1 X 2.3, accept 1 3, kill 1, prepare 5 Y 4, deliver 5-3 Prepare, accept 5 3.4]
  card: 5
  captions:
    0: This time, n1 will crash before X is chosen.
    3: n1 crashes. Only n1 and n3 have accepted X, so it is not chosen.
    4: n5 wants Y, and has n4’s promise. Next, its Prepare reaches n3.
    5: n3 reports X. For all that n5 knows, n1, n2 and n3 may have chosen X. So it must propose X.
    6: X is chosen, in n5’s ballot. n5 has finished what n1 began.
  questions:
    4:
      ask: What will n5 propose?
      choices: ["X", "Y, since X is not chosen"]
      answer: 0
      why:
        - n3’s promise will report X. A proposer may use its own value only if no promise reports one.
        - You can see that, but n5 cannot. It hears of X from n3, and nothing from n1 and n2.

- name: ballots
  title: Which ballot is higher?
  about: Proposal numbers, and a livelock.
  answers:
    - How are ballots, or proposal numbers, ordered?
    - Does Paxos always terminate (liveness, FLP)?
  one: "3"
  moves: [prepare 1 X 2, prepare 3 Y 2, accept 1 2, prepare 1 X 2, accept 3 2, accept 1 2]
  card: 5
  captions:
    0: A ballot is a round and the proposer’s name, so no two proposers ever use the same one.
    2: In the same round, the higher name wins. (1, n3) is above (1, n1), so n2 promises again, and n3 proposes Y.
    3: n2 keeps its promise, and refuses the Accept of the lower ballot. n1 gives that ballot up.
    4: n1 tries again in round 2, and n2 promises. The round counts first, so (2, n1) is above (1, n3).
    5: Now n2 refuses n3’s Accept. The two could outbid each other for ever. Paxos stays safe, but need not finish.
    6: n3 holds back, and X is chosen. That is why real systems let one leader propose, and wait for random times.
  questions:
    3:
      ask: Which ballot would beat (1, n3)?
      choices: ["(1, n2)", "(2, n1)", "None of n1"]
      answer: 1
      why:
        - In the same round, the names decide, and n2 is below n3.
        - Rounds are compared first. The names only break a tie.
        - A low name loses only within a round, and any proposer can take a higher round.

- name: two-reports
  title: Two values are reported
  about: Which one is safe?
  answers:
    - Why does the value with the highest ballot win?
  one: "3"
  moves: [prepare 1 X 2, prepare 2 Y 3, accept 2 3 lost, prepare 3 Z, deliver 3-1 Prepare late, deliver 1-3 Promise, accept 3 1]
  card: 6
  captions:
    0: Three proposers will take turns, and the third will be told of two values.
    1: n1 gets a majority of promises, and proposes X. Its Accepts are slow, so only n1 has X.
    2: n2 and n3 promise (2, n2), and report nothing. Now X cannot be chosen in (1, n1) any more. n2 proposes Y.
    5: n1 reports X from (1, n1), and n3 itself has Y from (2, n2). Nobody has told n3 that Y is chosen.
    6: The highest reported ballot wins. Had X been chosen in a lower ballot, (2, n2) would have proposed X. It proposed Y, so only Y can have been chosen.
    7: n1 replaces X with Y, and Y is chosen again. Had n3 taken X, two values would be chosen now.
  questions:
    5:
      ask: What must n3 propose?
      choices: ["X", "Y", "Z"]
      answer: 1
      why:
        - X came first, but the highest ballot counts. Y may have been chosen in (2, n2), and here it was.
        - A proposer takes the value of the highest reported ballot, and (2, n2) is above (1, n1).
        - n3 may propose its own value only if no promise reports one.

- name: forgotten-promise
  title: An acceptor restarts
  about: What must be on stable storage?
  answers:
    - Why must an acceptor write its promise to disk?
  one: "3"
  rule: promise-on-disk
  moves: [prepare 1 X 2, prepare 3 Y 2, restart 2, accept 1 2, accept 3 2]
  card: 5
  captions:
    0: Here the nodes keep their promises only in memory.
    2: n2 promises the higher ballot (1, n3), and reports nothing. Relying on that, n3 proposes Y.
    3: n2 crashes and restarts, and has forgotten its promise. n1’s old Accept for X is still under way, and arrives before n3’s.
    4: n2 accepts X in (1, n1), a ballot that it had promised to refuse. X is chosen.
    5: n2 accepts Y in the higher ballot, and Y is chosen too. A promise must be on disk before it is sent.
  questions:
    3:
      ask: What will n2 do?
      choices: ["Accept X", "Refuse X"]
      answer: 0
      why:
        - n2 remembers no higher ballot, so it has no reason to refuse (1, n1).
        - It ought to, but its promise to n3 was only in memory, and the crash has erased it.

- name: forgotten-value
  title: Another restart
  about: What else must be on disk?
  answers:
    - Why must an acceptor write the accepted value to disk?
  one: "3"
  rule: accepted-on-disk
  moves: [prepare 1 X 2, accept 1 2, restart 2, prepare 3 Y 2, accept 3 2]
  card: 5
  captions:
    0: Now the promise is on disk, but the accepted value is only in memory.
    3: n2 crashes and restarts, and has forgotten X. n3 is about to ask it for a promise.
    4: n2 is the only node that both majorities share, and it reports nothing. So n3 proposes Y.
    5: Y is chosen too. The accepted value and its ballot must be on disk before a node answers an Accept.
  questions:
    3:
      ask: What will n3 propose?
      choices: ["X, since X is chosen", "Its own value, Y"]
      answer: 1
      why:
        - n3 knows only what the promises report, and n2 no longer has X to report.
        - Neither n2 nor n3 reports a value, so n3 concludes that none can have been chosen.
