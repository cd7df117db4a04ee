# Learn's chapter on sharding. Each move is one beat. A caption gets its figures from the beat, as in {across},
# or from an earlier one, as in {2.across}. play.py lists them.
- name: finding-an-account
  title: Finding an account
  about: Ranges, a hash or a directory.
  answers:
    - How do range, hash and directory placement find an account?
    - What does range or hash partitioning do to cross-shard transfers?
  map: neighbours
  moves: [ask 9, place hash, ask 9, place ranges, traffic groups, place directory, ask 9, learn]
  card: 3
  captions:
    0: Sharding divides the accounts among clusters. A dot is an account, and a line is a transfer. A red one crosses clusters, and needs two-phase commit.
    1: With ranges, the number 9 leads the client to cluster {asked}. Each account pays the next, so only {across} of {transfers} transfers cross.
    2: Hash placement scatters the numbers, and tears neighbours apart. Now {across} of {transfers} transfers cross.
    3: The client stores nothing. It hashes 9, and divides by the number of clusters. The remainder {remainder} stands for cluster {asked}.
    4: Back to ranges. Soon the accounts will pay within groups of friends, whose numbers lie far apart.
    5: Now {across} of {transfers} cross. Ranges help only if accounts that pay each other have near numbers.
    6: A directory lists the cluster of every account. It must be stored, and each client keeps a copy.
    7: The client finds account 9 in its copy, and asks cluster {asked}. So far the directory lists each account where the ranges left it.
    8: In return, any account can be anywhere. With each group in one cluster, {across} of {transfers} transfers cross. Try another placement or traffic above.
  questions:
    1:
      ask: And with a hash?
      choices: [Fewer cross, As many, More cross]
      answer: 2
      why:
        - A hash knows nothing of who pays whom.
        - Ranges keep neighbours together, and a hash does not.
        - A hash puts the two accounts of a transfer into one cluster only by chance.
    4:
      ask: Do ranges still help?
      choices: ["Yes", "No"]
      answer: 1
      why:
        - Ranges keep near numbers together, and these friends have none.
        - To such traffic, a range is as arbitrary as a hash.

- name: hot-shard
  title: A hot shard
  about: A hash cools a hot range, but not a hot account.
  answers:
    - What makes a shard hot, and which placement helps?
    - What is a hotspot, a hot key or skew?
  map: neighbours
  moves: [traffic newest, place hash, traffic shop, place directory, move 1.5.8 1]
  card: 1
  captions:
    0: A transfer is one access to each of its accounts. A cluster’s bar counts these, its load. Here the load is even.
    1: "Now the newest accounts are the busiest, and they share the last range. That shard is hot: it has {busiest} of {accesses} accesses."
    2: A hash spreads the busy accounts, and the busiest cluster falls from {1.busiest} to {busiest} accesses. But {across} transfers cross instead of {1.across}.
    3: Now everybody pays one shop, account 7. Its cluster is hot in spite of the hash, with {busiest} of {accesses} accesses.
    4: A directory can at least give the shop a cluster of its own.
    5: That cluster still has {busiest} of {accesses} accesses, and {across} of {transfers} transfers cross. To do better, the shop needs several accounts.
  questions:
    1:
      ask: What cools it?
      choices: [A hash, More replicas]
      answer: 0
      why:
        - It sends near numbers to different clusters.
        - Every replica applies every transfer of its cluster, so none has less to do.
    3:
      ask: What evens the load?
      choices: [Ranges, A directory, No placement]
      answer: 2
      why:
        - The shop would make its range hot instead.
        - It can move the shop’s neighbours away, but cannot divide the shop.
        - An account is in one cluster, and this one alone has more than a cluster’s share.

- name: one-more-cluster
  title: One more cluster
  about: Modulo hashing, consistent hashing and a directory.
  answers:
    - How many accounts move when a cluster is added, under modulo hashing, consistent hashing or a directory?
    - What are a hash ring and virtual nodes?
  map: neighbours
  moves: [place hash, add, remove, place ring, ask 1, add, remove, place directory, add, move 1.2.8 4]
  card: 6
  captions:
    0: The bank grows, and needs a fourth cluster. Every account that moves there must be frozen and copied, so few should move.
    1: With modulo hashing, the remainder of the hash picks the cluster. Suppose we add a fourth.
    2: Dividing by 4 changes most remainders, so {moved} of {accounts} accounts leave their outlines. Among so few, chance gives the new cluster only {in_last}.
    3: Removing the cluster moves the same {moved} back. In general, from N clusters to N + 1, modulo hashing moves about N of every N + 1 accounts.
    4: Consistent hashing bends the hashes into a ring. Each cluster has points on it, or virtual nodes. More points would even out the shares.
    5: From the hash of account 1, the next point clockwise is of cluster {asked}. Suppose we add a fourth cluster.
    6: Each new point takes over only the arc before it. So {moved} of {accounts} accounts move, all to the new cluster.
    7: Without those points, the same {moved} go back. In general, from N clusters to N + 1, the ring moves about 1 of every N + 1 accounts.
    8: A directory lists each account where it is. Suppose we add a fourth cluster.
    9: No entry changes, so the new cluster stays empty until we choose accounts for it.
    10: We move {moved}, which evens the clusters. Modulo hashing moved {2.moved} of {accounts}. The ring moved {6.moved}, but left us no choice of which, or when.
  questions:
    1:
      ask: How many accounts move?
      choices: [A quarter, Half, Three quarters]
      answer: 2
      why:
        - That many would fill the new cluster, but the others’ remainders change too.
        - An account stays only if its hash leaves the same remainder by 3 and by 4, which is rarer.
        - Only one hash in four leaves the same remainder by 3 and by 4.
    5:
      ask: How many move?
      choices: [A quarter, Half, Three quarters]
      answer: 0
      why:
        - The new cluster takes about its share of the ring, and the old points stay.
        - Only accounts on the arcs before the new points move.
        - No hash changes here, and no old point.
    8:
      ask: How many must move?
      choices: [None, A quarter, Three quarters]
      answer: 0
      why:
        - No entry depends on the number of clusters.
        - That many would even the clusters, but nothing forces them to move.
        - A directory computes nothing from the number of clusters.

- name: old-copy
  title: A client with an old copy
  about: Learning from traffic needs a directory.
  answers:
    - Why does a placement that learns from traffic need a directory?
    - What happens to a client whose copy of the directory or shard map is old or stale?
  map: groups
  moves: [place hash, place directory, learn, ask 6, ask 6, traffic neighbours]
  card: 4
  captions:
    0: These accounts pay within groups of friends. Under ranges, {across} of {transfers} transfers cross.
    1: Under a hash, {across} cross. We want each group in one cluster.
    2: A rule sees only an account’s number, and who pays whom is not in it. So we need a directory, here called the shard map. The client takes a copy.
    3: The planner moves {moved} accounts, and {across} transfers cross. But the {stale} dashed entries of the client’s copy are old.
    4: The client asks cluster {asked} for account 6. That cluster has given the account away, so it refuses, and names cluster {hint}.
    5: The client corrects its copy, and asks cluster {asked}. An old copy costs a second request, but never gives a wrong balance.
    6: When the traffic changes, {across} transfers cross again, until the planner learns anew.
  questions:
    1:
      ask: How will a client find an account then?
      choices: [By a better hash, By a table]
      answer: 1
      why:
        - Any hash is fixed before the traffic is known.
        - A placement that follows no formula must be written down.
    3:
      ask: What if it uses one?
      choices: [It gets an old balance, It is redirected, It fails]
      answer: 1
      why:
        - The former owner no longer answers for the account.
        - The former owner remembers where the account went.
        - The first request is refused, but the client then knows where to ask.
