title: Learn and move
about: Accounts that pay each other often live in different clusters. The bank finds them and moves them together.
next: leader-dies-in-a-move
accounts: 300
balance: 1000
steps:
  - caption: Fifty groups of six accounts pay each other 12,000 times. Each group is spread over the three clusters.
    trade: {groups: 50, transfers: 12000, seed: 7}
    why: Most payments need two clusters, two logs and locks. That is slow.
  - caption: The bank collects which accounts pay each other, makes a plan, and moves accounts while it runs.
    ask:
      question: "The bank is about to move accounts. Where is account 7 afterwards?"
      together: {account: 7}
    reshard: {moved_at_least: 100}
    why: The bank moves accounts that pay each other into one cluster. Then a payment between them needs that cluster only.
  - caption: The same groups pay each other again, 3,000 times.
    trade: {groups: 50, transfers: 3000, seed: 8, cross_pct_below: 15}
    why: Hardly any payment crosses clusters any more.
