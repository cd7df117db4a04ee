- name: unfinished
  title: Unfinished business
  task: n1 has proposed X. Crash it, and then get X chosen by n3, which wants Y.
  one: 5
  start: [prepare 1 X 2.3]
  allowed: [kill 1, prepare 3]
  goal:
    - n1 is down and nothing is chosen
    - n3 wants Y and n3 proposes X
    - X is chosen
  hints:
    - A promise reports what the node has accepted.
  solution: [accept 1 2, kill 1, prepare 3 Y 2.4, accept 3 4.5]
  homework: true
- name: in-doubt
  title: In doubt
  task: Let cluster 2 lock account 6, and then leave A blocked.
  bank: 2x3
  start: [pay 1 1-6 5]
  allowed: [kill]
  goal: [account 6 is locked, A is blocked]
  solution: [5, kill 1, kill 2]
