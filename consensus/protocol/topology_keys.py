"""The keys of a topology file, with their bounds and the comments that explain them in generated files."""

from typing import Final, NamedTuple

from consensus.protocol.codec import FRAME_BYTES_MAX
from consensus.protocol.types import BALANCE_MAX

FILE_BYTES_MAX: Final = 1 << 20
ID_MAX: Final = 65_535
PORT_MAX: Final = 65_535
BASE_PORT: Final = 7101
MANY_NODES: Final = 15
"""Above this number of nodes, ``topology_file.generate`` doubles the election timeouts.

Generated nodes usually share one machine, and so many of them can delay each other's heartbeats.
"""


class TopologyError(ValueError):
    """The file or topology is invalid; the message names the key."""


class Key(NamedTuple):
    """A key's comment in generated files, and its minimum (``least``) and maximum (``most``) value."""

    comment: str
    least: float
    most: float


TOP: Final = {
    "initial_balance": Key("Balance of each account in a new or reset bank.", 0, BALANCE_MAX),
}

# The code that writes the file puts "# " before the first line of a comment only. So in the comments below,
# every further line has its own indentation and "#".
LEASE_COMMENT: Final = (
    "If true, a leader answers lease reads without contacting followers. For safety, no node then\n"
    "# promises a ballot within election_min_ms of starting or of acknowledging a heartbeat.\n"
    "# Must be the same on every node. The default is false."
)
INIT_COMMENT: Final = "true: nodes wait until the command init forms the bank, once."
TLS_COMMENT: Final = (
    "Folder of this host's certificates, relative to this file: all connections use TLS.\n"
    "# Without this key, nodes use plain sockets."
)
SITES_COMMENT: Final = "URLs of the sites that each node reports to."
SITES_MAX: Final = 16

CLUSTER_COMMENTS: Final = {
    "id": "Number of the cluster; unique.",
    "first_account": "The cluster's initial accounts, both ends included. Together, ranges cover 1..N.",
    "last_account": "For a cluster that starts without accounts, set this to first_account - 1.",
    "nodes": "The cluster's replicas. The first one is the leader of a new or reset bank.",
}
NODE_COMMENT: Final = (
    "id: unique in this file; host: name or address at which others reach the node; port: 1-65535\n"
    '      # listen (optional): address to listen on instead of host, such as "0.0.0.0" for all\n'
    "      # life (optional): how many times the node has been replaced; paxos-bank replace increments it"
)

TIMINGS: Final = {
    "heartbeat_ms": Key("Interval of the leader's heartbeats.", 1, 60_000),
    "election_min_ms": Key(
        "A follower starts an election if the leader is silent for a random time between min and max.",
        4,
        600_000,
    ),
    "election_max_ms": Key(
        "Must be above election_min_ms; the difference makes simultaneous elections rare.", 5, 600_000
    ),
    "resend_ms": Key("An unanswered message is sent again after this time.", 1, 60_000),
    "batch_delay_ms": Key(
        "While a log slot is undecided, the leader waits up to this long to fill the next batch.",
        0,
        1_000,
    ),
    "commit_delay_ms": Key(
        "After this time, an idle leader announces up to which slot the log is chosen. A busy leader holds "
        "the Accepts of its spare followers for at most this long.",
        0,
        1_000,
    ),
    "lock_wait_ms": Key(
        "How long a transaction waits for a stalled lock before it aborts with lock_timeout.", 1, 600_000
    ),
    "twopc_ms": Key("How long a two-phase commit waits for votes. Must be above lock_wait_ms.", 2, 600_000),
    "client_deadline_ms": Key(
        "How long a client waits for an outcome. Must be above twopc_ms.", 3, 3_600_000
    ),
}

LIMITS: Final = {
    "batch_transactions": Key("Maximum number of transactions in one log slot.", 1, 16_384),
    "batch_bytes": Key("Maximum size of one slot's batch of transactions.", 2_048, FRAME_BYTES_MAX // 2),
    "window_slots": Key("Maximum number of slots that a leader has in flight.", 1, 1_024),
    "queue_transactions": Key(
        "Maximum length of a leader's queue. Further requests are refused as overloaded.", 1, 10_000_000
    ),
    "checkpoint_slots": Key(
        "A node saves a checkpoint (a snapshot) after this many slots ...", 1, 10_000_000
    ),
    "checkpoint_bytes": Key("... or this many bytes of log, whichever is first.", 4_096, 1 << 32),
    "retain_slots": Key(
        "Number of slots from before the checkpoint that stay in memory for lagging followers.", 0, 10_000_000
    ),
    "retain_bytes": Key("Maximum total size of those retained slots.", 0, 1 << 32),
    "segment_bytes": Key(
        "Size of one file of the write-ahead log. Must hold at least two batches.", 65_536, 1 << 30
    ),
    "peer_queue_bytes": Key(
        "A connection to a node or client is closed if more than this is waiting to be sent.",
        FRAME_BYTES_MAX,
        1 << 30,
    ),
    "history_bytes": Key(
        "Size of each node's history of transfers; the oldest go first.",
        1 << 20,
        1 << 40,
    ),
}
