# Topology of the bank: clusters, nodes, account ranges, timings, limits.
# To generate another: paxos-bank topology --clusters N --nodes N --accounts N --output FILE

# Balance of each account in a new or reset bank.
initial_balance: 10

# If true, a leader answers lease reads without contacting followers. For safety, no node then
# promises a ballot within election_min_ms of starting or of acknowledging a heartbeat.
# Must be the same on every node. The default is false.
lease: false

# Paxos groups. Each owns a range of accounts and survives the loss of a minority of its nodes.
clusters:
  # Number of the cluster; unique.
  - id: 1
    # The cluster's initial accounts, both ends included. Together, ranges cover 1..N.
    first_account: 1
    # For a cluster that starts without accounts, set this to first_account - 1.
    last_account: 3000
    # The cluster's replicas. The first one is the leader of a new or reset bank.
    nodes:
      # id: unique in this file; host: name or address at which others reach the node; port: 1-65535
      # listen (optional): address to listen on instead of host, such as "0.0.0.0" for all
      # life (optional): how many times the node has been replaced; paxos-bank replace increments it
      - {id: 1, host: "127.0.0.1", port: 7101}
      - {id: 2, host: "127.0.0.1", port: 7102}
      - {id: 3, host: "127.0.0.1", port: 7103}
  - id: 2
    first_account: 3001
    last_account: 6000
    nodes:
      - {id: 4, host: "127.0.0.1", port: 7104}
      - {id: 5, host: "127.0.0.1", port: 7105}
      - {id: 6, host: "127.0.0.1", port: 7106}
  - id: 3
    first_account: 6001
    last_account: 9000
    nodes:
      - {id: 7, host: "127.0.0.1", port: 7107}
      - {id: 8, host: "127.0.0.1", port: 7108}
      - {id: 9, host: "127.0.0.1", port: 7109}

# Times in milliseconds. Omitted keys use defaults.
timings:
  # Interval of the leader's heartbeats.
  heartbeat_ms: 25
  # A follower starts an election if the leader is silent for a random time between min and max.
  election_min_ms: 100
  # Must be above election_min_ms; the difference makes simultaneous elections rare.
  election_max_ms: 200
  # An unanswered message is sent again after this time.
  resend_ms: 50
  # While a log slot is undecided, the leader waits up to this long to fill the next batch.
  batch_delay_ms: 5
  # After this time, an idle leader announces up to which slot the log is chosen. A busy leader holds the Accepts of its spare followers for at most this long.
  commit_delay_ms: 15
  # How long a transaction waits for a stalled lock before it aborts with lock_timeout.
  lock_wait_ms: 100
  # How long a two-phase commit waits for votes. Must be above lock_wait_ms.
  twopc_ms: 500
  # How long a client waits for an outcome. Must be above twopc_ms.
  client_deadline_ms: 3000

# Size limits of queues, batches and logs. Omitted keys use defaults.
limits:
  # Maximum number of transactions in one log slot.
  batch_transactions: 512
  # Maximum size of one slot's batch of transactions.
  batch_bytes: 49152
  # Maximum number of slots that a leader has in flight.
  window_slots: 8
  # Maximum length of a leader's queue. Further requests are refused as overloaded.
  queue_transactions: 20000
  # A node saves a checkpoint (a snapshot) after this many slots ...
  checkpoint_slots: 10000
  # ... or this many bytes of log, whichever is first.
  checkpoint_bytes: 8388608
  # Number of slots from before the checkpoint that stay in memory for lagging followers.
  retain_slots: 4096
  # Maximum total size of those retained slots.
  retain_bytes: 4194304
  # Size of one file of the write-ahead log. Must hold at least two batches.
  segment_bytes: 8388608
  # A connection to a node or client is closed if more than this is waiting to be sent.
  peer_queue_bytes: 8388608
  # Size of each node's history of transfers; the oldest go first.
  history_bytes: 268435456
