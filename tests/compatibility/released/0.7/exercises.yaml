- name: one-move
  title: One move
  task: Make the first move of a pass.
  nets: A-Cx3,B-D,A-B
  sides: "0011"
  limit: 3
  goal: [1 move is right]
  solution: [move C]
  must_fail:
    - [move B]
- name: with-peers
  title: With peers
  task: Crash the coordinator.
  bank: 3x1
  variant: [cooperative]
  start: [pay 1 1-6.11 4]
  goal: [n1 crashes]
  solution: [kill 1]
