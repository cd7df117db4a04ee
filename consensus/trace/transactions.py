"""Collects the transactions of a recording from its events, one row each."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from consensus.protocol.types import AMBIENT_PREFIX, KEPT_PREFIX
from consensus.trace.events import TraceEvent

KINDS: Final = frozenset(("tx.submit", "tx.lock", "tx.vote", "tx.decide", "tx.apply", "tx.reply"))
"""The events from which rows are built."""
ROWS_MAX: Final = 20_000
"""Maximum number of rows; the oldest ones are dropped first."""
OUTCOMES: Final = ("committed", "aborted", "unknown")
"""The outcomes of a row. It is ``unknown`` if no event reports the outcome."""
_AMBIENT_HEX: Final = AMBIENT_PREFIX.hex()
_KEPT_HEX: Final = KEPT_PREFIX.hex()


class Row:
    """One transaction, as its events describe it.

    Args:
        event: the first event.
        clusters: the cluster of each node.

    Attributes:
        about: the row's JSON fields. ``ts`` and ``q`` come from the event with the earliest time, which may
            not be the first one reported. ``ms`` is the latency that the leader measured, or None.
            ``kept`` marks a transaction that every node traces in full, and ``ambient`` one of the site's
            background transfers.
        accounts: the accounts of the transaction that its events mention.
        first_event: the order number of the first reported event.
    """

    def __init__(self, event: TraceEvent, clusters: Mapping[int, int]) -> None:
        tx = event["tx"]
        self.accounts: set[int] = set()
        self.first_event: int = event["q"]
        self._clusters = clusters
        self._received_by: list[int] = []
        self._processed_by: set[int] = set()
        self._coordinator = 0
        self.about: dict[str, Any] = {
            "id": tx,
            "ts": event["ts"],
            "q": event["q"],
            "from": 0,
            "to": 0,
            "amt": 0,
            "outcome": "unknown",
            "why": "",
            "ms": None,
            "kept": tx.startswith(_KEPT_HEX),
            "ambient": tx.startswith(_AMBIENT_HEX),
        }

    def add(self, event: TraceEvent) -> None:
        """Add another event of the same transaction; its kind must be in :data:`KINDS`."""
        fields, kind = self.about, event["k"]
        if event["ts"] < fields["ts"]:
            fields["ts"], fields["q"] = event["ts"], event["q"]
        if "from" in event:
            fields["from"], fields["to"], fields["amt"] = event["from"], event["to"], event["amt"]
            self.accounts.update((event["from"], event["to"]))
        # `legs` is a flat list of (account, amount) pairs.
        listed = [*event.get("legs", ())[::2], *event.get("accounts", ())]
        self.accounts.update(account for account in listed if type(account) is int)
        if "outcome" in event:
            fields["outcome"], fields["why"] = event["outcome"], event.get("why", fields["why"])
        if kind == "tx.reply":
            fields["ms"] = event.get("ms")
        cluster = self._clusters.get(event.get("n", 0), 0)
        if cluster and kind == "tx.submit":
            self._received_by.append(cluster)
        elif cluster:
            self._processed_by.add(cluster)
        if cluster and kind in ("tx.decide", "tx.reply"):
            self._coordinator = cluster

    @property
    def clusters(self) -> list[int]:
        """The clusters of the transaction, the coordinator first.

        The coordinator is the cluster that decided or replied, or else the last one that received the
        transaction. A cluster that received the transaction but never processed it must have refused it. It
        is listed only if no cluster processed the transaction.
        """
        if not self._processed_by:
            return self._received_by[-1:]
        receivers = [cluster for cluster in self._received_by if cluster in self._processed_by]
        fallback = receivers[-1] if receivers else min(self._processed_by)
        coordinator = self._coordinator or fallback
        return [coordinator, *sorted(self._processed_by - {coordinator})]

    def to_json(self) -> dict[str, Any]:
        """The complete row."""
        return {**self.about, "parties": len(self.accounts), "clusters": self.clusters}

    told = to_json  # its name in the first release


class Rows:
    """The rows of all transactions in the events so far.

    Args:
        clusters: the cluster of each node.

    Attributes:
        last: the order number of the last event.
        left_out: the number of dropped rows.
    """

    def __init__(self, clusters: Mapping[int, int]) -> None:
        self.last = 0
        self.left_out = 0
        self._clusters = clusters
        self._rows: dict[str, Row] = {}

    def take(self, events: Iterable[TraceEvent]) -> None:
        """Add events of :data:`KINDS`, in order."""
        rows = self._rows
        for event in events:
            row = rows.get(event["tx"])
            if row is None:
                if len(rows) >= ROWS_MAX:
                    del rows[next(iter(rows))]
                    self.left_out += 1
                row = rows[event["tx"]] = Row(event, self._clusters)
            row.add(event)
            self.last = event["q"]

    def get(self, tx: str) -> Row | None:
        """The row of a transaction, or None."""
        return self._rows.get(tx)

    def since(self, q: int) -> list[Row]:
        """The rows whose order number is at least ``q``, sorted by it."""
        return sorted(
            [row for row in self._rows.values() if row.about["q"] >= q], key=lambda row: row.about["q"]
        )


def clusters_of(header: Mapping[str, Any]) -> dict[int, int]:
    """The cluster of each node, from a recording's header."""
    return {node: cluster["id"] for cluster in header["topology"]["clusters"] for node in cluster["nodes"]}
