"""Stores which clusters an admin has drained. The site moves no account into them.

A drain is the operator's wish, and the nodes know nothing of it. It is stored with the bank and the
incarnation in which it began, so a reset or a restore ends it, even one that the site did not see.
"""

from collections.abc import Awaitable, Callable
from functools import cache

from bankweb import store
from bankweb.decisions import write_and_confirm
from bankweb.identity.models import Action
from bankweb.ledger.gateway import identity, incarnation
from bankweb.ledger.undone import is_past
from bankweb.orchestration.bank import topology
from bankweb.redistribution.models import Drain
from bankweb.redistribution.records import ActionLogEntry
from bankweb.rest.problems import Problem
from consensus.protocol.types import ClusterId

type StoreWith = Callable[[ActionLogEntry], Awaitable[None]]
"""Stores something in one transaction with an entry of the action log."""


class Drains:
    def __init__(self) -> None:
        self._rows: dict[ClusterId, Drain] = {}
        self._change_count = 0
        self.known_drained: set[ClusterId] = set()
        """The clusters whose drain was found to be complete, so that the nodes need not be asked again.

        Such a cluster owns no account, and no other cluster waits for a decision from it.
        """

    @property
    def closed(self) -> set[ClusterId]:
        """The clusters that are draining or drained."""
        closed = {cluster for cluster, row in self._rows.items() if not is_past(row.incarnation, row.bank)}
        return closed - _retired()

    @property
    def barred(self) -> set[ClusterId]:
        """The clusters that get no accounts: the closed and the retired ones."""
        return self.closed | _retired()

    def require_open(self, clusters: set[ClusterId]) -> None:
        if retired := clusters & _retired():
            raise Problem("conflict", f"cluster {min(retired)} is retired, and takes no accounts")
        if closed := clusters & self.closed:
            raise Problem("conflict", f"cluster {min(closed)} takes no accounts until it has rejoined")

    async def read(self) -> None:
        """Read the drains again. An earlier process, or another site, may have changed the database."""
        change_count = self._change_count
        rows = await store.read(Drain.objects.in_bulk)
        if change_count == self._change_count:
            self._rows = rows

    async def begin(self, cluster: ClusterId, store_with: StoreWith, entry: ActionLogEntry) -> None:
        row = Drain(cluster=cluster, incarnation=incarnation(), bank=identity())
        await store_with(_after(row.save, entry))
        self._rows[cluster] = row
        self.known_drained.discard(cluster)
        self._change_count += 1

    async def end(self, cluster: ClusterId, store_with: StoreWith | None, entry: ActionLogEntry) -> None:
        rows = Drain.objects.filter(cluster=cluster)
        entry = _after(rows.delete, entry)
        if store_with is None:
            await write_and_confirm(store.writer().write_together(entry), lambda: not rows.exists())
        else:
            await store_with(entry)
        self._rows.pop(cluster, None)
        self._change_count += 1


def _retired() -> set[ClusterId]:
    return {cluster.id for cluster in topology().retired}


def _after(change: Callable[[], object], entry: ActionLogEntry) -> ActionLogEntry:
    """A version of the log entry ``entry`` that also runs ``change``, in the same database transaction."""
    write_log, action = entry

    def change_and_log(actions: list[Action]) -> list[object]:
        change()
        return list(write_log(actions))

    return change_and_log, action


@cache
def drains() -> Drains:
    return Drains()
