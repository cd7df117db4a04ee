# The hints in words, by the rule that a puzzle switches off. After them, Show me gives the next move.
majority-accepts:
  - Only n1 has accepted A, and already takes it as chosen. Let the others elect a leader without hearing of A.
promise:
  - Let n2 win an election while A’s Accepts are on their way. Then deliver the old Accept to the node that has promised.
  - Once n1 takes A as chosen, let the new leader’s Accept reach it.
earlier-values:
  - First get A chosen. Then let a new leader win, which disregards what is reported, and send its Accept to n1.
promise-on-disk:
  - Let n2 stand, and crash n3 when its Promise has left. After that, n3 accepts the old leader’s A again.
  - n2 still counts that Promise, and proposes something else for A’s slot.
accepted-on-disk:
  - Crash n2 when its Accepted has left. n1 counts it all the same, but only n1 has A now.
  - Then let n2 and n3 elect a leader without n1.
same-ballot:
  - Leave n1 alone with A. Let the others choose another value in that slot, and let n1 hear only that the slot is chosen.
highest-ballot:
  - Leave n1 alone with A, and let the others choose another value in that slot. Then hold a second election, in which n1 reports A.
once:
  - Let A commit. What would a client do that has missed the answer?
read-confirmed:
  - Let the others elect a leader and commit A, while n1 hears nothing of it. Then ask n1.
vote-on-disk:
  - n2’s yes is only in its memory. What is left of it after a crash, and does n1 notice?
decision-is-awaited:
  - Let n1 decide to commit. Then let n2 lose its patience before that decision arrives.
decision-on-disk:
  - Go forward until the decision has left n1, and crash n1 before it writes the commit record.
  - n1 has forgotten its decision. Deliver that to n2, and let n1 wait in vain for a vote.
frozen:
  - The copy has left already. Change the account at its source before the flip.
flip-is-awaited:
  - n2 serves the account as soon as it has the copy. Make n1 believe that the move has failed.
outcomes-move:
  - Let A commit, and then move its payer. What does the new owner know about A?
