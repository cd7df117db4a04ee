"""Builds a table of the transactions in a trace recording, with one row per transaction."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from consensus.protocol.types import AMBIENT_PREFIX, CONVOY_SUFFIX, KEPT_PREFIX
from consensus.trace.events import TraceEvent

KINDS: Final = frozenset(("tx.submit", "tx.lock", "tx.vote", "tx.decide", "tx.apply", "tx.reply"))
CONVOY_KINDS: Final = {"tx.lock": "convoy.lock", "tx.apply": "convoy.apply"}
"""The new names for the kinds of event in which a convoy itself, not a member, locks or is applied.

Code that counts ``tx.apply`` events must not count the convoy, which no client has submitted. Its ``tx.lock``
is renamed too, since a lock without a ``tx.apply`` would seem never to be released.
"""
_APPLYING_KINDS: Final = frozenset(("tx.decide", *CONVOY_KINDS, *CONVOY_KINDS.values()))
ROWS_MAX: Final = 20_000
"""Maximum number of rows; the oldest ones are dropped first."""
OUTCOMES: Final = ("committed", "aborted", "unknown")
"""The possible outcomes in a row. The outcome is ``unknown`` if no event reports it."""
_AMBIENT_ID_PREFIX: Final = AMBIENT_PREFIX.hex()
_KEPT_ID_PREFIX: Final = KEPT_PREFIX.hex()
_CONVOY_ID_PART: Final = f"{CONVOY_SUFFIX.hex()}-"


def is_convoy(tx: str) -> bool:
    return _CONVOY_ID_PART in tx


def without_replays(steps: Iterable[TraceEvent]) -> list[TraceEvent]:
    """One transaction's trace events (``steps``), without the duplicates that a restart causes.

    A restarted node applies its log again, and so reports the same events a second time.
    """
    firsts: dict[object, TraceEvent] = {}
    for index, step in enumerate(steps):
        is_of_slot = step["k"] in _APPLYING_KINDS and "s" in step
        firsts.setdefault(
            (step["k"], step["n"], step["s"], step.get("outcome")) if is_of_slot else index, step
        )
    return list(firsts.values())


def with_convoy(steps: list[TraceEvent], steps_of: Callable[[str], Iterable[TraceEvent]]) -> list[TraceEvent]:
    """Complete a transaction's trace events (``steps``) with those of the convoy in which it was decided.

    ``steps_of`` returns the events for a convoy's id. Those include the messages, which are traced only under
    that id. In a recording of release 0.6, they include all steps of two-phase commit. If the transaction is
    decided, the events of its earlier attempts in other convoys are left out.
    """
    outcomes = [step for step in steps if step["k"] == "tx.apply"]
    if not outcomes:
        return steps
    convoy = next((step["convoy"] for step in outcomes if "convoy" in step), None)
    own = [step for step in steps if step.get("convoy", convoy) == convoy]
    if convoy is None:
        return own
    own = [step for step in own if "convoy" in step or step["k"] in ("tx.submit", "tx.reply")]
    known = {(step["k"], step["n"]) for step in own if "convoy" in step} | {
        ("convoy.apply", step["n"]) for step in outcomes
    }
    # A lock that the member's own steps lack stands in for it.
    shared = (step | {"k": "tx.lock"} if step["k"] == "convoy.lock" else step for step in steps_of(convoy))
    return own + [step for step in shared if (step["k"], step.get("n")) not in known]


class Row:
    """One transaction, as its events describe it.

    Attributes:
        json_fields: the row's JSON fields.
        accounts: the accounts of the transaction that its events mention.
        first_event: the order number of the first reported event.
    """

    def __init__(self, event: TraceEvent, clusters: Mapping[int, int]) -> None:
        tx = event["tx"]
        self.accounts: set[int] = set()
        self.first_event: int = event["q"]
        self._cluster_by_node = clusters
        self._receiving_clusters: list[int] = []
        self._processing_clusters: set[int] = set()
        self._coordinator = 0
        self.json_fields: dict[str, Any] = {
            "id": tx,
            # `ts` and `q` come from the event with the earliest time, which may be reported after others.
            "ts": event["ts"],
            "q": event["q"],
            "from": 0,
            "to": 0,
            "amt": 0,
            "bulk": 0,
            "outcome": "unknown",
            "why": "",
            "ms": None,  # the latency that the leader measured
            "kept": tx.startswith(_KEPT_ID_PREFIX),  # whether every node traces it in full
            "ambient": tx.startswith(_AMBIENT_ID_PREFIX),  # whether the site sent it as background traffic
        }

    def add(self, event: TraceEvent) -> None:
        """Add another event of the same transaction; its kind must be in :data:`KINDS`."""
        fields, kind = self.json_fields, event["k"]
        if event["ts"] < fields["ts"]:
            fields["ts"], fields["q"] = event["ts"], event["q"]
        if kind == "tx.submit" and "bulk" in event:  # `from`, `to` and `amt` are only its first transfer's
            fields["bulk"] = event["bulk"]
        elif event.keys() >= {"from", "to", "amt"}:
            fields["from"], fields["to"], fields["amt"] = event["from"], event["to"], event["amt"]
            self.accounts.update((event["from"], event["to"]))
        # `legs` is a flat list of (account, amount) pairs, so every second element is an account.
        listed_accounts = [*event.get("legs", ())[::2], *event.get("accounts", ())]
        self.accounts.update(account for account in listed_accounts if type(account) is int)
        if "outcome" in event and fields["outcome"] != "committed":  # an earlier attempt may report late
            fields["outcome"], fields["why"] = event["outcome"], event.get("why", fields["why"])
        if event.get("participant") in self._cluster_by_node.values():
            self._processing_clusters.add(event["participant"])
        if kind == "tx.reply":
            fields["ms"] = event.get("ms")
        cluster = self._cluster_by_node.get(event.get("n", 0), 0)
        if cluster and kind == "tx.submit":
            self._receiving_clusters.append(cluster)
        elif cluster:
            self._processing_clusters.add(cluster)
        if cluster and kind in ("tx.decide", "tx.reply"):
            self._coordinator = cluster

    @property
    def clusters(self) -> list[int]:
        """The clusters of the transaction, the coordinator first.

        A cluster has *received* the transaction if it reported ``tx.submit``, and has *processed* it if it
        reported any other event. A cluster that only received the transaction must have refused it. Such
        clusters are left out, unless all clusters refused. In that case, the last one to refuse is listed.

        The coordinator is the cluster that decided or replied. If none did, it is the last of the listed
        clusters to receive the transaction.
        """
        if not self._processing_clusters:
            return self._receiving_clusters[-1:]
        receivers = [cluster for cluster in self._receiving_clusters if cluster in self._processing_clusters]
        fallback_coordinator = receivers[-1] if receivers else min(self._processing_clusters)
        coordinator = self._coordinator or fallback_coordinator
        return [coordinator, *sorted(self._processing_clusters - {coordinator})]

    def to_json(self) -> dict[str, Any]:
        return {**self.json_fields, "parties": len(self.accounts), "clusters": self.clusters}


class Rows:
    """The rows of all transactions in the events so far.

    Attributes:
        last: the order number of the last event.
        left_out: the number of rows that were dropped because of ``ROWS_MAX``.
    """

    def __init__(self, clusters: Mapping[int, int]) -> None:
        self.last = 0
        self.left_out = 0
        self.cluster_by_node = dict(clusters)
        self._rows: dict[str, Row] = {}

    def add_events(self, events: Iterable[TraceEvent]) -> None:
        rows = self._rows
        for event in events:
            self.last = event["q"]
            if is_convoy(event["tx"]):
                continue
            row = rows.get(event["tx"])
            if row is None:
                if len(rows) >= ROWS_MAX:
                    del rows[next(iter(rows))]
                    self.left_out += 1
                row = rows[event["tx"]] = Row(event, self.cluster_by_node)
            row.add(event)

    def get(self, tx: str) -> Row | None:
        return self._rows.get(tx)

    def since(self, q: int) -> list[Row]:
        """The transactions' rows whose order number in the recording is at least ``q``, sorted by it."""
        return sorted(
            [row for row in self._rows.values() if row.json_fields["q"] >= q],
            key=lambda row: row.json_fields["q"],
        )


def clusters_of(header: Mapping[str, Any]) -> dict[int, int]:
    return {node: cluster["id"] for cluster in header["topology"]["clusters"] for node in cluster["nodes"]}
