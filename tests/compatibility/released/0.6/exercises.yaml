- name: without-n3
  title: Without n3
  task: Get X chosen while n3 is down.
  one: 3p2
  allowed: [kill 3, prepare 4]
  goal:
    - n3 crashes
    - n2 accepts X while n3 is down
    - X is chosen and n1 does not crash
  solution: [kill 3, prepare 4 X 1.2, accept 4 1.2]
  must_pass:
    - [prepare 4 X 1.2, kill 3, accept 4 1.2]
  must_fail:
    - [prepare 4 X 1.2, accept 4 1.2, kill 3]
  points: 2.5
  level: easy
