- name: own-week-three
  title: Week three
  about: A follower is away.
  bank: 1x3
  moves: [kill 3, pay 1 1-2 5]
  card: 2
  captions:
    1: n3 is down.
  questions:
    1: {ask: "Can a transfer commit?", choices: ["Yes", "No"], answer: 0}
