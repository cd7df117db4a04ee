# Topology of the bank: clusters, nodes, account ranges, timings, limits.
# Another size: the command topology --clusters N --nodes N --accounts N --output FILE

# Money on each account in a fresh incarnation.
initial_balance: 10

# true: a leader answers lease reads by its clock alone, and no node promises a ballot for
# election_min_ms after an acknowledged heartbeat or a start. The same on every node; off by default.
lease: false

# Paxos groups. Each owns a range of accounts and survives the loss of a minority of its nodes.
clusters:
  # Number of the cluster; unique.
  - id: 1
    # Accounts it owns at first, both ends included; all ranges together are 1..N.
    first_account: 1
    # first_account - 1 means that it owns none yet.
    last_account: 3000
    # Its replicas. The first one leads a fresh incarnation.
    nodes:
      # id: unique in the whole file · host: name or address that others reach it at · port: 1-65535
      # listen: address to listen on if not host, such as "0.0.0.0" for all; may be left out
      # life: how often the node was replaced by one with another disk; the command replace counts it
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

# Milliseconds. A key left out keeps its default.
timings:
  # Interval of the leader's heartbeats.
  heartbeat_ms: 25
  # A follower campaigns after a random time between these two without a leader's message.
  election_min_ms: 100
  # Must be above election_min_ms; the difference makes simultaneous campaigns rare.
  election_max_ms: 200
  # Unanswered messages are sent again after this.
  resend_ms: 50
  # While a slot is in flight, the next waits until its batch is full, or for this long.
  batch_delay_ms: 5
  # An idle leader sends the chosen watermark to its followers after this time.
  commit_delay_ms: 15
  # How long a transaction waits for its accounts before it aborts with lock_timeout.
  lock_wait_ms: 100
  # How long a coordinator waits for votes. Above lock_wait_ms.
  twopc_ms: 500
  # When a client gives up waiting for an outcome. Above twopc_ms.
  client_deadline_ms: 3000

# Bounds of queues, batches and logs. A key left out keeps its default.
limits:
  # Transactions in one slot.
  batch_transactions: 512
  # Bytes of one slot's value.
  batch_bytes: 49152
  # Slots a leader may have in flight.
  window_slots: 8
  # Transactions waiting at a leader; above it requests are refused as overloaded.
  queue_transactions: 20000
  # A checkpoint is due after this many slots ...
  checkpoint_slots: 10000
  # ... or this many bytes of log, whichever is first.
  checkpoint_bytes: 8388608
  # Chosen slots kept in memory below the checkpoint, for followers that lag.
  retain_slots: 4096
  # Bytes of those slots that are kept at most.
  retain_bytes: 4194304
  # Size of one journal segment. Must hold at least two batches.
  segment_bytes: 8388608
  # Bytes waiting for one peer or client before its connection is closed.
  peer_queue_bytes: 8388608
