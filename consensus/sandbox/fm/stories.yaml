# Learn's chapter on the partitioner. stories.py has the format. `at` is a step of the page for that graph.
- name: fm-net
  title: A net, not a triangle
  about: A transaction of three accounts crosses clusters only once.
  answers:
    - Why model transactions as a hypergraph, and not as a graph?
  graphs:
    - {nets: "A-B-Cx2,C-Dx3", sides: "0011"}
    - {nets: "A-Bx2,A-Cx2,B-Cx2,C-Dx3", sides: "0011"}
  beats:
    - say: In a hypergraph, an edge can join more than two vertices, and is called a net. Here the line is one net, and the shaded area is another.
      show: nets
    - say: "A vertex is an account, and a net’s weight counts transactions: three touch C and D, and two touch A, B and C."
      show: nets
      question:
        ask: How many cross clusters?
        choices: ["2", "4", "5"]
        answer: 0
        why:
          - Only the two that touch A, B and C have accounts in both clusters.
          - A transaction crosses or it does not, however many of its accounts are on each side.
          - C and D are in one cluster, so their three transactions stay inside it.
    - say: A net is cut if it has vertices in both clusters. The cut is the total weight of such nets, and the partitioner wants it low.
      show: cut
    - say: An ordinary graph has only edges with two ends. It would draw the same two transactions as a triangle.
      graph: 1
      show: nets
      question:
        ask: What is its cut?
        choices: ["2", "4", "6"]
        answer: 1
        why:
          - Two of the triangle’s edges cross, and each has the weight 2.
          - A–C and B–C both cross, so each transaction is counted twice.
          - A–B stays inside cluster 1.
    - say: The triangle overstates the cut, and so it gives bad advice. Moving C seems to lower the cut from 4 to 3.
      graph: 1
      at: 1
      pick: C
    - say: The net tells the truth. If C moves, three transactions cross instead of two.
      at: 1
      pick: C
    - say: Halving the triangle’s weights would mend that. But for a transaction of four accounts, no edge weights count every split once. A net does.
      show: cut

- name: fm-gain
  title: The gain
  about: What the move of one account would save.
  answers:
    - How does Fiduccia–Mattheyses (FM) compute a gain?
  graphs:
    - {nets: "C-Dx3,B-C,A-C-Ex2,A-Bx2,D-Fx2,E-F", sides: "000111"}
  beats:
    - say: The method of Fiduccia and Mattheyses (FM) lowers the cut by moving one vertex at a time to the other cluster.
      show: cut
    - say: The gain of a vertex is how far the cut would fall if that vertex moved.
      show: nets
      question:
        ask: What is the gain of C?
        choices: ["+2", "+3", "+4"]
        answer: 0
        why:
          - C–D leaves the cut, which saves 3, and B–C becomes cut, which costs 1.
          - C–D saves 3, but B–C becomes cut.
          - The net A–C–E stays cut, because A stays behind.
    - say: A net leaves the cut if C is its only vertex in cluster 1. It becomes cut if all its vertices are in cluster 1. Any other net of C stays cut.
      at: 1
      pick: C
    - say: FM computes the gain of every vertex. If it is negative, the cut would rise. C has the highest gain, so C moves next.
      at: 1
      show: table
    - say: C has moved. Only the vertices that share a net with it can have a new gain.
      at: 3
      show: open table
      question:
        ask: A had −2. What is its gain now?
        choices: ["−2", "0", "+2"]
        answer: 1
        why:
          - A is now the last vertex of A–C–E in cluster 1, so its move would take that net out of the cut.
          - Its move would take A–C–E out of the cut and cut A–B, and both have the weight 2.
          - A–C–E would leave the cut, but A–B would become cut.
    - say: F shares no net with C, so its gain is still −3. FM updates only the neighbours of a move, which is one reason why it is fast.
      at: 3
      show: table

- name: fm-moves-that-lose
  title: Moves that lose
  about: A pass climbs out of a local minimum.
  answers:
    - Why does a pass of FM make moves with a negative gain?
  graphs:
    - {nets: "A-Bx4,C-Dx3,C-Ex2,D-Fx2,E-Fx4,B-C", sides: "000011"}
  beats:
    - say: Every gain is negative, so no single move lowers the cut. This is a local minimum.
      at: 1
      show: table
      question:
        ask: What does FM do?
        choices: [It stops, "It moves D, which loses least", It moves a random vertex]
        answer: 1
        why:
          - A greedy search would stop, and miss a much lower cut that is two moves away.
          - FM takes the highest gain among the vertices for which the other cluster has room, even if it is negative.
          - FM always takes the highest gain among the vertices for which there is room.
    - say: D has moved, and the cut has risen to 5. But now C would gain 4, since it can follow its partner.
      at: 3
      show: table
      question:
        ask: Why is D locked now?
        choices: [So that the search cannot go in circles, Because its move has lost]
        answer: 0
        why:
          - Moving back would gain what the move lost. With locks, each vertex moves at most once, so the search ends.
          - Every vertex that moves is locked, also after a move that gains.
    - say: C follows, and the cut falls to 1. FM cannot know that this is the lowest, so it goes on.
      at: 5
      show: table
    - say: FM goes on until no vertex can move. Such a series of moves is called a pass.
      at: 9
      show: table
      question:
        ask: Which of its moves does FM keep?
        choices: [All six, Those with a positive gain, The first two]
        answer: 2
        why:
          - Then the clusters would only have swapped their accounts, and the cut would be 4 again.
          - C gains only because D has moved before it, at a loss.
          - It keeps the moves up to the lowest cut, which are called the best prefix.
    - say: The other moves are undone, so a pass never ends worse than it began. Then FM unlocks all vertices, and repeats until a pass gains nothing.
      at: 10
      show: table

- name: fm-balance
  title: Why balance
  about: The lowest cut leaves one cluster empty.
  answers:
    - Why does a minimum cut need a balance constraint?
  graphs:
    - {nets: "A-Bx3,B-Cx2,C-D,B-Ex4,D-Fx2,E-Fx2", sides: "000011", limit: "6"}
    - {nets: "A-Bx3,B-Cx2,C-D,B-Ex4,D-Fx2,E-Fx2", sides: "000011", limit: "4"}
  beats:
    - say: Suppose that a cluster may hold all six accounts.
      show: cut
      question:
        ask: What is the lowest possible cut?
        choices: ["0", "1", "3"]
        answer: 0
        why:
          - If all accounts are in one cluster, no net is cut.
          - Nothing forces the accounts to be in different clusters.
          - That is the lowest if each cluster must hold at least two accounts.
    - say: FM reaches it after two moves, and keeps those. Nothing crosses, but cluster 1 does all the work, and the bank is no longer sharded.
      at: 10
      show: table
    - say: So the balance limits each cluster, here to four accounts.
      graph: 1
      at: 1
      show: table
      question:
        ask: E has the highest gain. Which vertex does FM move?
        choices: [E, D, None]
        answer: 1
        why:
          - Cluster 1 would hold five accounts.
          - D has the highest gain among the moves that the balance allows.
          - Cluster 2 has room, so A, B, C and D may move.
    - say: D has made room in cluster 1, so E may move now. A vertex that does not fit is not locked, but stays free for later.
      graph: 1
      at: 3
      show: table
    - say: The pass ends with a cut of 3, and both clusters have work. The bank’s partitioner limits both the accounts and the load of each cluster.
      graph: 1
      at: 10
      show: table

- name: fm-coarsening
  title: Coarsening
  about: Dividing groups finds what single moves miss.
  answers:
    - How does multilevel partitioning work?
  graphs:
    - nets: 1-4-8x3,1-4x4,7-11x3,7-12x3,11-12,3-5-9x3,3-5,6-10x2,2-10x2,8-11,4-7x2,5-6x2,9-10,5-11,4-6
      sides: "000000111111"
  beats:
    - say: "These twelve accounts form four groups that mostly trade within themselves: ADH, BFJ, CEI and GKL. The cut is 13."
      show: cut
    - say: FM has brought each group together, and a further pass finds nothing below 6.
      at: 17
      show: cut
      question:
        ask: Does that prove that 6 is the lowest?
        choices: ["Yes", "No"]
        answer: 1
        why:
          - A pass tries only one order of moves, so it can miss a better division.
          - Here two groups should change places. That takes six moves, and the early ones raise the cut.
    - say: Coarsening forgets the clusters, and fuses vertices that share heavy nets. Twelve vertices become six.
      at: 19
      question:
        ask: What becomes of a net whose vertices are all fused into one?
        choices: [It is dropped, It is always cut]
        answer: 0
        why:
          - Its accounts now move together, so it cannot be cut on this level.
          - Its accounts now move together, so they are always in one cluster.
    - say: On the next level, four vertices are left. The nets inside them cannot be cut, and there are only three ways to split the four into two pairs.
      at: 20
    - say: The best of them has a cut of 2. Next, the groups are unfolded, and each account stays in its cluster.
      at: 21
      question:
        ask: What does unfolding do to the cut?
        choices: [It rises, It stays 2]
        answer: 1
        why:
          - The nets that come back lie inside a group, and so inside one cluster.
          - The nets that come back lie inside one cluster. FM then runs on each finer level, and may lower the cut further.
    - say: Single moves were stuck at 6, and coarsening has reached 2. It promises no optimum either, but on large hypergraphs it usually does far better.
      at: 24
