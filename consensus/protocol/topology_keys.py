"""The keys of a topology file, each with its bounds and the comment that generated files have for it."""

from __future__ import annotations

from typing import Final, NamedTuple

from consensus.protocol.codec import FRAME_BYTES_MAX
from consensus.protocol.types import BALANCE_MAX

ACCOUNTS_MAX: Final = 10_000_000
"""The limit exists because each node keeps its cluster's accounts in memory, at about 200 bytes each."""
FILE_BYTES_MAX: Final = 1 << 20
ID_MAX: Final = 65_535
PORT_MAX: Final = 65_535
BASE_PORT: Final = 7101
MANY_NODES: Final = 15
"""Above this many nodes, which usually share a machine, :func:`generate` doubles the election timeouts."""


class TopologyError(ValueError):
    """The file or topology is invalid; the text names the key."""


class Key(NamedTuple):
    """A key's comment, and its minimum and maximum value."""

    comment: str
    least: float
    most: float


TOP: Final = {
    "initial_balance": Key("Money on each account in a fresh incarnation.", 0, BALANCE_MAX),
}
LEASE_COMMENT: Final = (
    "true: a leader answers lease reads by its clock alone, and no node promises a ballot for\n"
    "# election_min_ms after an acknowledged heartbeat or a start. The same on every node; off by default."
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
    "first_account": "Accounts it owns at first, both ends included; all ranges together are 1..N.",
    "last_account": "first_account - 1 means that it owns none yet.",
    "nodes": "Its replicas. The first one leads a fresh incarnation.",
}
NODE_COMMENT: Final = (
    "id: unique in the whole file · host: name or address that others reach it at · port: 1-65535\n"
    '      # listen: address to listen on if not host, such as "0.0.0.0" for all; may be left out\n'
    "      # life: how often the node was replaced by one with another disk; the command replace counts it"
)

TIMINGS: Final = {
    "heartbeat_ms": Key("Interval of the leader's heartbeats.", 1, 60_000),
    "election_min_ms": Key(
        "A follower campaigns after a random time between these two without a leader's message.", 4, 600_000
    ),
    "election_max_ms": Key(
        "Must be above election_min_ms; the difference makes simultaneous campaigns rare.", 5, 600_000
    ),
    "resend_ms": Key("Unanswered messages are sent again after this.", 1, 60_000),
    "batch_delay_ms": Key(
        "While a slot is in flight, the next waits until its batch is full, or for this long.",
        0,
        1_000,
    ),
    "commit_delay_ms": Key(
        "An idle leader sends the chosen watermark to its followers after this time.", 0, 1_000
    ),
    "lock_wait_ms": Key(
        "How long a transaction waits for its accounts before it aborts with lock_timeout.", 1, 600_000
    ),
    "twopc_ms": Key("How long a coordinator waits for votes. Above lock_wait_ms.", 2, 600_000),
    "client_deadline_ms": Key("When a client gives up waiting for an outcome. Above twopc_ms.", 3, 3_600_000),
}

LIMITS: Final = {
    "batch_transactions": Key("Transactions in one slot.", 1, 16_384),
    "batch_bytes": Key("Bytes of one slot's value.", 2_048, FRAME_BYTES_MAX // 2),
    "window_slots": Key("Slots a leader may have in flight.", 1, 1_024),
    "queue_transactions": Key(
        "Transactions waiting at a leader; above it requests are refused as overloaded.", 1, 10_000_000
    ),
    "checkpoint_slots": Key("A checkpoint is due after this many slots ...", 1, 10_000_000),
    "checkpoint_bytes": Key("... or this many bytes of log, whichever is first.", 4_096, 1 << 32),
    "retain_slots": Key(
        "Chosen slots kept in memory below the checkpoint, for followers that lag.", 0, 10_000_000
    ),
    "retain_bytes": Key("Bytes of those slots that are kept at most.", 0, 1 << 32),
    "segment_bytes": Key("Size of one journal segment. Must hold at least two batches.", 65_536, 1 << 30),
    "peer_queue_bytes": Key(
        "Bytes waiting for one peer or client before its connection is closed.", FRAME_BYTES_MAX, 1 << 30
    ),
}
