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
    6: A directory is one table with the cluster of every account. Some service must store it, and each client keeps a copy.
    7: The client finds account 9 in its copy, and asks cluster {asked}. So far the directory lists each account where the ranges left it.
    8: In return, any account can be anywhere. With each group in one cluster, {across} of {transfers} transfers cross. This bank gets that freedom without a directory, as a later story shows.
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

- name: split-a-range
  title: Split a hot range
  about: You choose where to cut.
  answers:
    - How does splitting a range cool a hot shard?
    - How do Spanner and CockroachDB rebalance ranges by load?
  map: neighbours
  moves: [traffic newest, ask 12, split 11 4, ask 12]
  card: 3
  captions:
    0: Each cluster has a range of four accounts, and the same load. But traffic changes.
    1: The newest accounts become the busiest, and their range has {busiest} of {accesses} accesses.
    2: Your turn. All of 9 to 12 go to cluster {asked}. Click one of them, and split the range so that a new cluster takes half of its load.
    3: The cut before 11 is the right one. Only {moved} accounts move, and the highest load falls from {2.busiest} to {busiest}. But it separates partners, so {across} transfers cross instead of {2.across}.
    4: Spanner and CockroachDB store such cuts in a directory of ranges. This bank moves single accounts instead.
  questions:
    1:
      ask: Which cure moves fewer accounts?
      choices: [A hash, Splitting the range]
      answer: 1
      why:
        - A hash places every account anew, also the quiet ones.
        - A split moves only a part of one range.
    3:
      ask: Where would accounts 13 and 14 go?
      choices: [To cluster 4, To any cluster]
      answer: 0
      why:
        - Rising numbers always join the last range. If the newest stay the busiest, it gets hot again.
        - Ranges keep the order of the numbers, so all new accounts join the last range.

- name: one-more-cluster
  title: One more cluster
  about: Modulo hashing, consistent hashing and a directory.
  answers:
    - How many accounts move when a cluster is added, under modulo hashing, consistent hashing or a directory?
    - What are a hash ring and virtual nodes?
    - What does rebalancing cost when the bank scales out?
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
  about: A directory, and a client’s copy that has aged.
  answers:
    - Why can no formula find an account whose placement is learned from traffic?
    - What happens to a client whose cached copy of the directory is old or stale?
  map: groups
  moves: [place hash, place directory, learn, ask 6, ask 6, traffic neighbours]
  card: 4
  captions:
    0: These accounts pay within groups of friends. Under ranges, {across} of {transfers} transfers cross.
    1: Under a hash, {across} cross. We want each group in one cluster.
    2: A rule sees only an account’s number, and who pays whom is not in it. The usual answer is one stored directory, of which the client takes a copy.
    3: The planner moves {moved} accounts, and {across} transfers cross. The directory is updated, but the {stale} dashed entries of the client’s copy are old.
    4: The client asks cluster {asked} for account 6. That cluster has given the account away, so it refuses, and names cluster {hint}.
    5: The client corrects its copy, and asks cluster {asked}. An old copy costs a second request, but never gives a wrong balance.
    6: When the traffic changes, {across} transfers cross again, until the planner learns anew. This bank has the planner, but no directory, as the next story shows.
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

- name: no-directory
  title: This bank has no directory
  about: Clusters own accounts, and maps are hints.
  answers:
    - How does this bank find an account without a directory?
    - What is a shard map, and why do its hints have epochs?
  map: groups
  moves: [place directory, place hints, move 6 1, move 6 3, ask 6, ask 6, late 6 1]
  card: 5
  captions:
    0: These accounts pay within groups, and should move to their friends. Then no formula can find them.
    1: Many systems store one directory. It is the authority, so it must be replicated too, and no move can finish without it.
    2: This bank has none. Each cluster knows from its own log which accounts it owns. The client’s shard map is only a hint, and begins as the ranges.
    3: Account 6 moves, and only these two clusters log that. Its epoch counts its moves, and is now 1.
    4: It moves again, into epoch 2. All clusters get that news, but the client’s hint still names cluster 2.
    5: Cluster {asked} does not own account 6, so it refuses. From its own map, it adds a newer hint, which names cluster {hint}.
    6: The client takes that hint, and reaches the owner. Now a delayed hint will arrive, which names cluster 1.
    7: That hint is of epoch 1, so the client keeps its own. The higher epoch wins, in clients and nodes, so hints may come in any order.
  questions:
    4:
      ask: Who notices?
      choices: [The directory, The cluster that is asked]
      answer: 1
      why:
        - There is none. No table anywhere has to be complete or current.
        - It checks that it owns the account. So a wrong hint costs time, but never money.
    6:
      ask: Which hint wins?
      choices: [The last to arrive, The higher epoch]
      answer: 1
      why:
        - Messages overtake each other, so the last to arrive may be the oldest.
        - Each move raises the epoch, so the higher one is the later truth.
