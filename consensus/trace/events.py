"""Trace schema v1: the kinds of events, their fields, and numbering (docs/trace.md).

An event is a JSON object. Live pages, recordings and simulations use the same events, and every kind is
defined here. Times (``ts``) are in UTC microseconds.

These fields are common to all kinds:

* ``k``: the kind
* ``ts``: the time
* ``err``: the greatest possible difference between the node's clock and the Django site's, in microseconds
* ``lc``: the node's Lamport clock
* ``q``: the event's order number in the whole run, assigned by :class:`Numbering`
* ``n``: the node (0 or absent for the site)
* ``ns``: the event's order number at that node
* ``inc``: the incarnation, which changes when the bank is reset
* ``cl``: the cluster
* ``b``: the ballot as ``[round, node]``
* ``s``: the slot
* ``tx``: the id of the transaction
* ``cause``: the ``q`` of the event that led to this one
* ``by``: the ``ns`` of that event. Nodes do not know ``q``, so the site replaces ``by`` with ``cause``.

To add a kind of event:

1. Add the kind and its fields to ``KINDS``. With ``notable=True``, pages list it among the recent events.
2. Describe it in ``sentences.json`` at three levels: ``plain`` (what happened), ``course`` (what it means)
   and ``paper`` (with a reference). The first variant that matches is used, so list the optional fields that
   a variant prints under its ``has``. Then run ``scripts/declared.py``.
3. If the event changes what pages show, handle it in both folds: ``fold.py``, which serves keyframes, seeking
   and REST, and ``static/js/feed/reducer.js``, which runs in the browser.
4. Declare a list or map with non-numeric values in ``schema.py``, and a new part of the state in
   ``schema_state.py``.
5. Use the kind in ``tests/trace/make_fixtures.py``, run that script, and review the changed fixtures.
   ``pytest tests/trace`` and ``npm test`` check both folds against them.
"""

import math
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from consensus.protocol.faults import NODE_ACTIONS, OUTAGES
from consensus.protocol.messages.node_status import LISTED

SCHEMA_VERSION: Final = 1
JUDGED: Final = "judged"
"""The source of a recording in which the university course's autograder tests a third-party program."""
SOURCES: Final = ("live", "replay", "sim", JUDGED)
"""The possible sources of a recording, for the field ``src`` of its header."""

type TraceEvent = dict[str, Any]


class TraceError(ValueError):
    """A value is not a valid event, header or keyframe of schema v1; the message names the field."""


COMMON: Final = {
    "q": "int",
    "ts": "int",
    "n": "int",
    "inc": "int",
    "ns": "int",
    "err": "number",
    "lc": "int",
    "cl": "int",
    "b": "ballot",
    "s": "int",
    "tx": "text",
    "k": "text",
    "cause": "int",
    "by": "int",
}


class Kind(NamedTuple):
    """The definition of a kind.

    Attributes:
        required, optional: the fields besides ``k`` and ``ts``, each with a type that :mod:`.schema` defines.
        notable: whether such events are shown in the feed, the list of recent events on a page.
        step: whether such events are details, which appear only on a transaction's page.

    :mod:`consensus.trace.narrate` describes both notable events and steps in sentences.
    """

    required: Mapping[str, str]
    optional: Mapping[str, str] = {}
    notable: bool = False
    step: bool = False


FAULT_STATES: Final = {outage.event: outage.state for outage in OUTAGES.values()} | {"node.down": "down"}
"""A node's state after each kind of event that takes it out of service. A killed node is "down"."""
RETURN_KINDS: Final = frozenset(action.event for action in NODE_ACTIONS.values() if not action.begins)

# Groups of fields that several kinds share. `mid` is a message's id, and `m` its type, such as "accept".
_MESSAGE: Final = {"n": "int", "mid": "text", "to": "int", "m": "text", "bytes": "int"}
_MESSAGE_DETAILS: Final = {
    "w": "int",
    "again": "list",
    "first": "int",
    "last": "int",
    "checkpoint": "int",
    "chunk": "int",
    "done": "flag",
    "granted": "flag",
    "body": "text",
    "move": "text",
    "step": "text",
    "round": "int",
}
_NODE: Final = {"n": "int"}
_CONVOY: Final = {"convoy": "text", "members": "int", "participant": "int", "not_in": "list"}
_VALUE: Final = {"value": "text", "txs": "list", "does": "list", "holds": "map"}
_BALANCES: Final = {"accounts": "list", "before": "list", "after": "list", "locked": "list"}
_TRANSFER: Final = {"from": "int", "to": "int", "amt": "int"}
_LINK: Final = {"a": "int", "b": "int"}
_BATCH: Final = {"part": "int", "to": "int", "accounts": "list"}
_EPOCHS: Final = {"epochs": "list"}
_PARTITIONER_RUN: Final = {"trial": "flag", "method": "text"}

KINDS: Final[dict[str, Kind]] = {
    # Messages. In all three kinds, `n` is the sender and `to` the receiver. If a message carries fully
    # traced transactions, it has one event for each of them, and `tx` says which.
    # Messages within a cluster may also have:
    #   `b`, `s`: the ballot and the slot (for a commit, the last slot that it covers)
    #   `w`: the slot up to which the log is chosen
    #   `again`: in a promise, the slots that have accepted values
    #   `first`, `last`: in a NEW-VIEW, the range of slots that the new leader re-proposes; in a catch-up, the
    #     slots that are asked for or, with `w`, sent
    #   `checkpoint`: in a catch-up's answer without values, the slot up to which the log is truncated
    #   `chunk`: the part of a snapshot that is asked for or, with `done` (whether it is the last), sent
    #   `round`: the heartbeat round that confirms a read
    # A message of a migration names its batch in `move` ("<source>.<number>"), and a reply has its `step`.
    # `body` is the text of a message between nodes of a third-party program.
    "msg.send": Kind(_MESSAGE, _MESSAGE_DETAILS, step=True),
    "msg.recv": Kind(_MESSAGE, _MESSAGE_DETAILS, step=True),
    "msg.drop": Kind(_MESSAGE, {"why": "text"} | _MESSAGE_DETAILS, step=True),
    # Paxos within a cluster. `paxos.chosen` means that every slot up to `s` is chosen.
    #   `silent`: the previous leader, from which the node has heard nothing for `since_ms`
    #   `quorum`: the nodes that promised
    #   `again`: the slots that the new leader re-proposes, because promises reported values for them
    #   `count`, `has`: the number of transactions in the slot, and the kinds of its log entries
    #   `adopted`: the node has taken over the ballot of a leader, and has not answered a Prepare
    #   `value`, `txs`: what the slot holds in a word, and its first transactions
    #   `does`: a word for each of `txs`. `holds`: how many entries of each kind a slot with several has
    #   `batches`: the state here, after the slot, of each migrating batch that it has advanced
    #   `before`, `after`: the balances of `accounts` around the slot. `locked`: those that are locked now
    "paxos.ballot": Kind(
        {"n": "int", "b": "ballot"},
        {"why": "text", "since_ms": "number", "silent": "int", "adopted": "flag"},
        notable=True,
    ),
    "paxos.leader": Kind(
        {"n": "int", "b": "ballot", "leader": "int", "w": "int"},
        {"quorum": "list", "again": "list"},
        notable=True,
    ),
    "paxos.accepted": Kind({"n": "int", "s": "int", "b": "ballot"}, {"count": "int"} | _VALUE, step=True),
    "paxos.chosen": Kind({"n": "int", "s": "int", "b": "ballot"}, step=True),
    "paxos.applied": Kind(
        {"n": "int", "s": "int"},
        {"count": "int", "has": "list", "batches": "map"} | _VALUE | _BALANCES,
        step=True,
    ),
    "timer.set": Kind({"n": "int", "name": "text"}, {"due": "int"}, step=True),
    "timer.fire": Kind(
        {"n": "int", "name": "text"}, {"due": "int", "since_ms": "number", "silent": "int"}, step=True
    ),
    "timer.cancel": Kind({"n": "int", "name": "text"}, step=True),
    # Transactions. A transfer moves the amount `amt` from the account `from` to the account `to`.
    # `keep` means that the transaction is always recorded, because a person sent it.
    # `legs` is a flat list of (account, amount) pairs.
    "tx.submit": Kind(
        {"tx": "text", "from": "int", "to": "int", "amt": "int"},
        {"n": "int", "keep": "flag", "legs": "list", "bulk": "int"},
        notable=True,
    ),
    # In two-phase commit, each node that has applied the prepare holds the locks, but only leaders vote and
    # decide. `ms` is the latency of a reply. A `tx.reply` without it means that the request was refused.
    "tx.lock": Kind({"n": "int", "tx": "text"}, {"accounts": "list"} | _TRANSFER | _CONVOY, step=True),
    "tx.vote": Kind({"n": "int", "tx": "text", "yes": "flag"}, {"why": "text"} | _CONVOY, step=True),
    "tx.decide": Kind({"n": "int", "tx": "text", "outcome": "text"}, {"why": "text"} | _CONVOY, step=True),
    "tx.apply": Kind(
        {"n": "int", "tx": "text", "s": "int", "outcome": "text"},
        {"why": "text", "index": "int", "bulk": "int", "opened": "int"} | _TRANSFER | _CONVOY,
        step=True,
    ),
    # `tx` is the id of a convoy. Its members have a `tx.lock` too, and a `tx.apply` if this ends them.
    "convoy.lock": Kind({"n": "int", "tx": "text"}, {"accounts": "list"}, step=True),
    "convoy.apply": Kind({"n": "int", "tx": "text", "s": "int", "outcome": "text"}, step=True),
    "tx.reply": Kind(
        {"tx": "text", "outcome": "text"},
        {"ms": "number", "n": "int", "s": "int", "b": "ballot", "why": "text", "keep": "flag"} | _TRANSFER,
        notable=True,
    ),
    # Reads. `balances` are those of `accounts` in the state after the slot `applied`.
    "read.ask": Kind({"n": "int", "read": "text", "accounts": "list", "level": "text"}, step=True),
    "read.reply": Kind(
        {"n": "int", "read": "text", "outcome": "text"},
        {"ms": "number", "why": "text", "balances": "list", "applied": "int"},
        step=True,
    ),
    # Processes and faults.
    **{
        kind: Kind(_NODE, {"why": "text"} if kind in RETURN_KINDS else {}, notable=True)
        for kind in ("node.up", *(action.event for action in NODE_ACTIONS.values()))
    },
    # A `planned` stop is no fault. Releases up to 0.11 restarted the nodes in turn to add a cluster.
    "node.down": Kind(_NODE, {"why": "text", "planned": "flag"}, notable=True),
    # Faults of the link from node `a` to node `b`; here, `b` is not a ballot. `what` describes the fault.
    "link.cut": Kind(_LINK, {"delay": "number", "loss": "number", "what": "text"}, notable=True),
    "link.heal": Kind(_LINK, notable=True),
    # Migrations of accounts between clusters. An account's epoch counts how often it has moved. If two
    # reports disagree about its owner, the higher epoch wins.
    #   `map.epoch`: the node's cluster now owns `accounts`, whose epochs are in `epochs`.
    #   `map.moved`: the site found moves for which it saw no event. `rows` is a flat list of
    #     (account, cluster, epoch) triples.
    #   `map.opened`: the bank has opened accounts. `rows` is a flat list of all its births.
    "map.epoch": Kind({"epoch": "int"}, {"accounts": "list"} | _EPOCHS, step=True),
    "map.moved": Kind({"rows": "list"}, step=True),
    "map.opened": Kind({"rows": "list"}, step=True),
    "mig.plan": Kind({"plan": "text"}, {"moves": "int"}, notable=True),
    # A migration plan moves its accounts in batches. An event with `batch` is about one batch, and comes from
    # the leader of the source cluster. An event without `batch` is about the whole plan.
    # `mig.chunk` means that a part of the batch was copied.
    # `mig.flip` means that the source cluster has handed the batch over to the cluster `to`.
    "mig.start": Kind({"plan": "text", "batch": "int"}, _BATCH, step=True),
    "mig.chunk": Kind({"plan": "text", "batch": "int"}, _BATCH, step=True),
    "mig.flip": Kind({"plan": "text", "batch": "int"}, _BATCH | _EPOCHS, step=True),
    "mig.done": Kind({"plan": "text"}, {"batch": "int", "moved": "int"} | _BATCH, notable=True),
    "mig.abort": Kind({"plan": "text"}, {"batch": "int", "why": "text"} | _BATCH, notable=True),
    # The hypergraph partitioner, which computes migration plans.
    #   `nets`: the number of hyperedges
    #   `trial`: the plan is computed from part of the recent traffic and evaluated on the rest
    #   `count`: the total number of moves, if `moves` lists only some
    #   `km1`: the cost of the partition, to which a transaction that spans k clusters adds k - 1
    "hg.snapshot": Kind({"plan": "text"}, {"vertices": "int", "nets": "int"}, step=True),
    "hg.level": Kind(
        {"plan": "text", "level": "int"}, _PARTITIONER_RUN | {"vertices": "int", "nets": "int"}, step=True
    ),
    "hg.moves": Kind(
        {"plan": "text", "moves": "list"}, _PARTITIONER_RUN | {"count": "int", "level": "int"}, step=True
    ),
    "hg.quality": Kind(
        {"plan": "text", "km1": "int", "imbalance": "number"}, _PARTITIONER_RUN | {"final": "flag"}, step=True
    ),
    # Exact counts, aggregated over a time window of `window` milliseconds. AGG_FIELDS describes them.
    "agg": Kind(
        {"window": "int"},
        {
            "links": "map",
            "tx": "map",
            "nodes": "map",
            "hist": "map",
            "heat": "map",
            "topk": "list",
            "turned": "map",
        },
        step=True,
    ),
    # An experiment, such as a scenario or a benchmark. It has exclusive use of the site's running bank from
    # phase `begin` to phase `end`. `path` is the URL path of its page.
    "experiment": Kind({"phase": "text", "what": "text", "title": "text", "path": "text"}, notable=True),
    # The site's background transfers. `mode` is `on`, `off`, or the reason for a pause: `silent` (during an
    # experiment), `yielding` (to heavy traffic) or `waiting` (for a cluster to answer).
    "ambient": Kind({"mode": "text", "rate": "number"}, {"why": "text"}, step=True),
    "bench.phase": Kind({"phase": "text"}, {"name": "text"}, step=True),
    "check": Kind({"name": "text", "ok": "flag"}, {"detail": "text"}, notable=True),
    # A control command, such as failing a node.
    "ctl": Kind(
        {"actor": "text", "cmd": "text"},
        {"args": "map", "result": "text"},
        notable=True,
    ),
    # The bank has gained a cluster, which is described as in the header.
    "cluster.add": Kind({"id": "int", "nodes": "list", "first": "int", "last": "int"}, notable=True),
    # A cluster has left the bank. It has an `heir` if it was retired.
    "cluster.remove": Kind({"id": "int"}, {"heir": "int"}, notable=True),
    # A note in free text.
    "mark": Kind({"text": "text"}, notable=True),
    # The events with the order numbers `from` through `to` were lost.
    "gap": Kind({"from": "int", "to": "int"}, notable=True),
}

AGG_FIELDS: Final = {
    "links": 'messages sent in the window: {"1>2": {"accept": 12, "heartbeat": 4}}, names as in msg.send',
    "tx": 'answered in the window by this leader: {"committed": 40, "aborted": 1, "reads": 3, "refused": 0}',
    "nodes": 'status of nodes at the end of the window: {"1": {…keys of NODE_STATUS…}}',
    "hist": 'leader latency (arrival to reply), {"<bucket>": count}; bucket bounds: hist_bound_us',
    "heat": 'accesses at this node, by range of accounts: {"<bin>": count}; see heat_bins',
    "topk": "the accounts used most in the same window: [[account, count], …], most used first",
    "turned": 'checksums of the transactions refused as `migrating` or `wrong_owner`: {"migrating": [7, 9]}',
}

HEAT_WINDOW_US: Final = 2_000_000
"""The length of the time window in which the heat map counts the accesses to accounts."""
HEAT_BINS: Final = 90


def heat_bins(accounts: int) -> int:
    """The number of account ranges in ``heat``. Account ``a`` is in range ``(a - 1) * bins // accounts``."""
    return min(HEAT_BINS, accounts)


COPIED_STATUS: Final = ("ballot", "leader", *(figure.name for figure in LISTED), "timeout_ms", "unchosen")
"""The fields of a node's status report that go unchanged into the state that pages show."""
NODE_STATUS: Final = ("role", "state", *COPIED_STATUS)
"""The fields of a node's status that events contain (in ``agg.nodes``) and pages show."""

SAMPLED_PER_S: Final = 20
"""How many transactions a second a cluster traces under load, unless its watchers ask for fewer."""

HIST_BASE_US: Final = 100.0
HIST_STEPS: Final = 4
"""The number of histogram buckets per doubling of the latency.

Each bound is 2^(1/4) times the previous one, so a percentile read from the buckets is at most 19 % too high.
"""
HIST_BUCKETS_MAX: Final = 72


def hist_index(latency_us: float) -> int:
    """The index of the histogram bucket for a latency. Bucket 0 holds all up to ``HIST_BASE_US``."""
    if latency_us <= HIST_BASE_US:
        return 0
    return min(
        HIST_BUCKETS_MAX - 1,
        math.ceil(HIST_STEPS * math.log2(latency_us / HIST_BASE_US)),
    )


def hist_bound_us(index: int) -> float:
    return float(HIST_BASE_US * 2.0 ** (index / HIST_STEPS))


# --- headers and numbering -------------------------------------------------------------------------


def header(*, run: str, source: str, t0: int, topology: Any, seed: int = 0) -> dict[str, Any]:
    """The first line of a recording. The bank leaves ``sha`` (a Git commit) and ``sampling`` empty.

    Args:
        run: the recording's id.
        source: one of :data:`SOURCES`.
        t0: the start in UTC microseconds.
        topology: the result of :func:`plain_topology`.
        seed: the seed of a simulated run.

    Raises:
        TraceError: ``source`` is unknown.
    """
    if source not in SOURCES:
        raise TraceError(f"src: {source!r} is not one of {', '.join(SOURCES)}")
    return {
        "v": SCHEMA_VERSION,
        "run": run,
        "src": source,
        "sha": "",
        "seed": seed,
        "topology": topology,
        "t0": t0,
        "sampling": None,
        "truncated": False,
    }


def plain_topology(clusters: Iterable[Any]) -> dict[str, Any]:
    """Describe ``clusters`` for a recording's header: each one's id, nodes and initial range of accounts."""
    return {
        "clusters": [
            {
                "id": cluster.id,
                "nodes": list(cluster.members),
                "first": cluster.first_account,
                "last": cluster.last_account,
            }
            for cluster in clusters
        ]
    }


class Numbering:
    """Numbers the events of a run from 1 on, in the order of the calls. ``last`` is the latest number."""

    def __init__(self) -> None:
        self.last = 0

    def number(self, event: TraceEvent) -> TraceEvent:
        """A copy of ``event`` whose field ``q``, its order number in the run, is set to the next number."""
        self.last += 1
        return {**event, "q": self.last}


def node_names(header: dict[str, Any]) -> dict[int, str]:
    """The names of the nodes by id, if the recording is of another program, such as a student's.

    The bank's own nodes have no names, so the result is then empty.
    """
    clusters = header["topology"]["clusters"]
    return {int(node): name for cluster in clusters for node, name in cluster.get("names", {}).items()}


def is_newer(header: dict[str, Any]) -> bool:
    """Whether a recording with this header has a later schema than this release reads."""
    version = header.get("v")
    return type(version) is int and version > SCHEMA_VERSION
