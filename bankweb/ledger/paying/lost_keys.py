"""Notices that the site's database has lost Idempotency-Keys, and then refuses to pay under new ones.

A lost key looks new, so a retry with it would pay again. To detect that, the site sends payments with keys
only in client sessions that are *marked* for this purpose, and it stores each transaction id before it sends
it (:mod:`..storage.stored_sessions`). If a cluster knows a higher id in a marked session than the database
does, keys have been lost.

Before the site accepts a key, the payer's cluster must have sent a list of its marked sessions that includes
the site's present session. Such a list is newer than that session, and so it covers all that earlier site
processes have paid there. The site also asks all clusters every few seconds, so that its pages and its log
report a loss before anybody pays.
"""

import asyncio
import logging
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from typing import Final

from django.db import Error as DatabaseError

from bankweb.database_errors import describe_database_error
from bankweb.decisions import write_and_confirm
from bankweb.identity import action_log
from bankweb.ledger.gateway import gateway, incarnation
from bankweb.ledger.paying import scope
from bankweb.ledger.storage import stored_sessions
from bankweb.ledger.storage.stored_sessions import Numbers
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem, unsent
from bankweb.rest.retry import NO
from bankweb.runs.jobs import Jobs
from bankweb.store import read, write
from consensus.client.keyed_sessions import KeyedSessions
from consensus.client.results import KEYS_LOST
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, ClusterId, SessionId, TxId

_log = logging.getLogger(__name__)

LOOK_EVERY_S: Final = 5.0
LOOK_WAIT_S: Final = 1.0
"""When the site asks all clusters for their sessions, it waits this long for one that does not answer."""
ASK_AGAIN_S: Final = 0.1
REMEDY: Final = (
    "put a newer database in place, or let an admin accept the loss on the page /lost-keys/ or with "
    "POST /api/lost-keys/accept/"
)


class Watch:
    """Compares the database with the clusters, and remembers any loss found in the present incarnation."""

    def __init__(self) -> None:
        self.lost: Numbers = {}
        """The sessions in which the bank knows a higher transaction number than the site's database does.

        Each maps to the bank's number. The database has lost the keys of the transactions in between.
        """
        self.confirmed: tuple[str, int] | None = None
        """The latest transaction id, as (session, number), that this process has seen the database store.

        If the database later lacks this id, it has lost data.
        """
        self._bank, self._incarnation = "", 0
        self._listed: dict[ClusterId, KeyedSessions] = {}
        """Each cluster's list of the sessions in which sites have paid under Idempotency-Keys.

        A list is entered here only after it has been compared with the database.
        """
        self._has_looked_in: int | None = None
        self._asking: dict[ClusterId, asyncio.Task[DatabaseError | None]] = {}
        self._comparing = asyncio.Lock()
        self._jobs = Jobs("the search for lost keys")

    async def begin(self) -> None:
        self._jobs.start(self._look_regularly())

    async def close(self) -> None:
        await self._jobs.close()

    async def _look_regularly(self) -> None:
        while True:
            with suppress(DatabaseError):  # the pages and the payments report it
                if await scope.refusal_of_new_keys() is None:  # another database lacks the keys by design
                    await self.look()
            await asyncio.sleep(LOOK_EVERY_S)

    async def look(self) -> None:
        """Check for lost keys, by comparing the database with each cluster that answers within a second."""
        began_in = incarnation()
        await self._ask_all([cluster.id for cluster in topology().clusters], LOOK_WAIT_S)
        await self.compare()
        self._has_looked_in = began_in

    async def refusal(self) -> Problem | None:
        """The Problem with which to refuse a new Idempotency-Key if keys may be lost; None if it may pay.

        This checks for lost keys in all clusters, so it suits a request whose payers are not known yet.
        """
        try:
            with _database_errors_as_problems():
                await (self.compare() if self._has_looked_in == incarnation() else self.look())
        except Problem as refusal:
            return refusal
        return problem() if self.lost else None

    async def refuse_if_lost(self) -> None:
        if self.lost:  # a newer database may be in place, or another site may have accepted the loss
            with _database_errors_as_problems():
                await self.compare()
        if self.lost:
            raise problem()

    def confirm(self, stored: TxId) -> None:
        latest = stored.session.hex(), stored.number
        if self.confirmed is None or self.confirmed[0] != latest[0] or self.confirmed < latest:
            self.confirmed = latest

    def is_clear(self, session: SessionId, payers: Collection[AccountId]) -> bool:
        """Whether the site already knows that it has lost no key under which ``payers`` have paid.

        It knows that once their clusters have sent lists of sessions that include its present ``session``.
        """
        if self.lost:
            return False
        if not self._unlisted(session, topology().cluster_by_id):
            return True
        owners = _owners(payers)
        return not self._unlisted(session, owners) and not self._may_have_left(owners)

    async def require_clear(self, session: SessionId, payers: Collection[AccountId], wait_s: float) -> None:
        """Ask the clusters of ``payers``, and return only if none of the payers' keys has been lost.

        Those clusters must have opened ``session`` before this call.

        Raises:
            Problem: keys are lost (409), or a payer's cluster or the database does not answer (503).
        """
        with _database_errors_as_problems(), suppress(TimeoutError, Problem):
            async with asyncio.timeout(wait_s):
                await self._until_listed(session, payers)
                if not self.lost and not self.is_clear(session, payers):
                    # This teaches the client the present owners. A stronger read would wait for a dead
                    # cluster, if one of its transactions has locked a payer.
                    await gateway().balances(list(payers), Level.EVENTUAL)
                    await self._until_listed(session, payers)
                if not self.lost:
                    return
        raise problem() if self.lost else silent_problem()

    def _unlisted(self, session: SessionId, clusters: Iterable[ClusterId]) -> list[ClusterId]:
        name, listed = session.hex(), self._listed
        return [each for each in clusters if each not in listed or name not in listed[each].numbers]

    def _may_have_left(self, owners: Iterable[ClusterId]) -> bool:
        """Whether any of the clusters ``owners`` has reported that accounts have moved.

        A payer may then be in another cluster than the bank client believes, because the client learns of a
        move only when it next uses the account.
        """
        return any(self._listed[owner].has_moved for owner in owners)

    async def _until_listed(self, session: SessionId, payers: Collection[AccountId]) -> None:
        pause_s = 0.0  # the first answer may be to a question from before the session
        while not self.lost and (clusters := self._unlisted(session, _owners(payers))):
            await asyncio.sleep(pause_s)
            await self._ask_all(clusters)
            pause_s = min(ASK_AGAIN_S, 2 * pause_s + 0.001)

    async def _ask_all(self, clusters: Collection[ClusterId], wait_s: float | None = None) -> None:
        """Ask ``clusters`` which payments were made under keys, and wait up to ``wait_s`` for the answers.

        Concurrent callers share one request to each cluster.
        """
        for cluster in clusters:
            if cluster not in self._asking or self._asking[cluster].done():
                self._asking[cluster] = self._jobs.start(self._ask(cluster))
        answered, _ = await asyncio.wait([self._asking[cluster] for cluster in clusters], timeout=wait_s)
        for task in answered:
            if error := task.result():
                raise error

    async def _ask(self, cluster: ClusterId) -> DatabaseError | None:
        answer = await gateway().keyed_sessions(cluster)
        async with self._comparing:
            if answer is None or (answer.bank == self._bank and answer.incarnation < self._incarnation):
                return None
            known = self.lost
            if (answer.bank, answer.incarnation) != (self._bank, self._incarnation):
                self._bank, self._incarnation = answer.bank, answer.incarnation
                self._listed, self.confirmed, known = {}, None, {}
            try:
                await self._compare([*known.items(), *answer.numbers.items()])
            except DatabaseError as error:
                return error
            if earlier := self._listed.get(cluster):
                # An evicted session stays listed, since the client replaces it only once it has been refused.
                has_moved = earlier.has_moved or answer.has_moved
                answer = answer._replace(numbers=earlier.numbers | answer.numbers, has_moved=has_moved)
            self._listed[cluster] = answer
        return None

    async def compare(self) -> None:
        """Check the database for lost keys again, without asking the clusters.

        This looks for the transaction ids that were found to be lost, which a restore may have brought back,
        and for the latest id that this process has seen stored.
        """
        async with self._comparing:
            await self._compare([*self.lost.items()])

    def compare_soon(self) -> None:
        self._jobs.start(self.compare())

    async def _compare(self, sent: list[tuple[str, int]]) -> None:
        """Set ``self.lost`` to those transaction ids in ``sent`` that the database lacks.

        The clusters must have reported ``sent`` before this call reads the database. Otherwise a payment that
        was made between the two reads would count as lost.
        """
        numbers = stored_sessions.highest([*sent, self.confirmed] if self.confirmed else sent)
        lost = await read(stored_sessions.lacking, numbers) if numbers else {}
        if lost and not self.lost:
            _log.error(
                "The bank knows of payments that the site's database lacks, so a repeated key or file could "
                "pay twice. New keys and files are refused; %s.",
                REMEDY,
            )
        elif self.lost and not lost:
            _log.warning("No keys count as lost any more, so new keys and files are taken again.")
        self.lost = lost

    async def accept(self, actor: str) -> bool:
        """Let the lost keys count as new. Returns False if none were lost.

        Raises:
            DatabaseError, StoreError: nothing was accepted.
        """
        await self.look()
        if lost := self.lost:
            await write_and_confirm(write(_accept, lost, actor), lambda: not stored_sessions.lacking(lost))
            with suppress(DatabaseError):  # the next request compares again
                await self.compare()
        return bool(lost)


@contextmanager
def _database_errors_as_problems() -> Iterator[None]:
    try:
        yield
    except DatabaseError as error:
        cause = f"the site's database failed: {describe_database_error(error)}"
        raise unsent("unavailable", cause, "send it again unchanged") from error


def _owners(payers: Iterable[AccountId]) -> set[ClusterId]:
    return set(filter(None, map(gateway().owner_of, payers)))


def _accept(lost: Numbers, actor: str) -> None:
    if count := stored_sessions.accept(lost):
        action_log.insert(actor, "lost-keys-accept", {"sessions": count})


def problem() -> Problem:
    cause = "the site's database has lost keys, so it cannot tell whether this was paid before"
    refusal = unsent("conflict", cause, REMEDY, {"reason": KEYS_LOST, "retry": NO}, "Idempotency-Key")
    del refusal.extra["cause"]  # a client must show the remedy too
    return refusal


def silent_problem() -> Problem:
    cause = "the cluster of a paying account does not answer"
    return unsent("unavailable", cause, "send it again", {"reason": "unavailable"})


async def refusal_of_files() -> Problem | None:
    """The Problem with which to refuse new files and bulk requests, or None.

    They are refused if the site's database might not know that one was paid before.
    """
    return await scope.refusal_of_new_keys() or await watch().refusal()


async def hindrance(session: SessionId, payer: AccountId, wait_s: float) -> tuple[str, str] | None:
    """Check for lost keys before the next part of a bulk request is sent.

    Returns None if the part may be sent, and otherwise the reason and the message with which to stop.
    """
    try:
        if not watch().is_clear(session, (payer,)):
            await watch().refuse_if_lost()
            await watch().require_clear(session, (payer,), wait_s)
    except Problem as refusal:
        return refusal.extra.get("reason", "unavailable"), refusal.cause
    return None


@cache
def watch() -> Watch:
    return Watch()


async def close() -> None:
    if watch.cache_info().currsize:
        await watch().close()
        watch.cache_clear()
