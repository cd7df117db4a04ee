"""Restores a backup while clients are paying, and checks that the bank's answers still match its balances.

The checker's history cannot express going back in time, so this is the last part of a run, after the history
is complete. It first restores a backup that was taken during the other faults, and then one that is taken
during these payments.
"""

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple

from consensus.backups import backup, restoring
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED, RESET, UNKNOWN
from consensus.protocol.types import AccountId
from consensus.verification.checker.verdict import Anomaly
from consensus.verification.nemesis.payers import (
    BATCH_PATH,
    CONFLICT,
    LONG_TIMEOUT_S,
    OK,
    SINGLE_PAYMENT_PATH,
    RestClient,
)

BULK_PATH: Final = "/api/transactions/bulk/"
BULK_SIZE: Final = 60
AMOUNT_MAX: Final = 20
LOAD_S: Final = 0.5
"""How long the load runs before a backup, and before a restore."""
PAUSE_S: Final = 0.02
FINISH_S: Final = 30.0
ASKED_AT_ONCE: Final = 8
SUSPECTS_SHOWN: Final = 4

type Transfer = tuple[AccountId, AccountId, int]
type Ask = Callable[[], Awaitable[list[str] | None]]
"""Sends or repeats a request, and returns its statuses; None while these are not final."""


class Entry(NamedTuple):
    """A request for one or more ``transfers``, and its answer.

    ``told`` has the final status of each transfer, and ``ended_s`` is when the answer arrived. Calling
    ``ask`` sends the same request again.
    """

    transfers: Sequence[Transfer]
    ask: Ask
    told: list[str]
    ended_s: float


class SavedBackup(NamedTuple):
    path: Path
    began_s: float


def in_bulk(client: BankClient, transfers: Sequence[Transfer], progress: bytes | None = None) -> Ask:
    async def ask() -> list[str] | None:
        nonlocal progress
        result = await client.transfer_many(*zip(*transfers, strict=True), resume=progress)
        progress = result.progress
        is_final = result.complete or (result.reason == RESET and UNKNOWN not in result.statuses)
        return result.statuses if is_final else None

    return ask


def over_rest(rest: RestClient, path: str, body: Any, key: str) -> Ask:
    async def ask() -> list[str] | None:
        answer = await rest.post(path, body, LONG_TIMEOUT_S, key)
        if answer.status == CONFLICT and answer.location:
            answer = await rest.get(answer.location, LONG_TIMEOUT_S)
        if answer.status != OK:
            return None
        results = answer.body["results"] if path == BATCH_PATH else [answer.body]
        statuses = answer.body["statuses"] if path == BULK_PATH else [each["outcome"] for each in results]
        return None if UNKNOWN in statuses else statuses

    return ask


class Books:
    """Sends random payments among ``accounts``, and keeps each request and its answer in ``entries``."""

    def __init__(
        self, client: BankClient, rest: RestClient | None, accounts: list[AccountId], random: Random
    ) -> None:
        self.entries: list[Entry] = []
        self._client, self._rest, self._accounts, self._random = client, rest, accounts, random
        self._unfinished: list[Anomaly] = []

    def draw(self, count: int = BULK_SIZE) -> list[Transfer]:
        pairs = (self._random.sample(self._accounts, 2) for _ in range(count))
        return [(sender, receiver, self._random.randint(1, AMOUNT_MAX)) for sender, receiver in pairs]

    async def restore_under_load(self, admin: AdminClient, saved: SavedBackup, *, is_new: bool) -> None:
        stop = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            for path in ("", BULK_PATH, BATCH_PATH, SINGLE_PAYMENT_PATH) if self._rest else ("",):
                group.create_task(self._pay(path, stop))
            if is_new:
                await asyncio.sleep(LOAD_S)
                await backup.save(admin, saved.path, report=lambda _: None)
            await asyncio.sleep(LOAD_S)
            await restoring.restore(admin, saved.path, report=lambda _: None)
            stop.set()

    async def _pay(self, path: str, stop: asyncio.Event) -> None:
        while not stop.is_set():
            transfers = self.draw({SINGLE_PAYMENT_PATH: 1, BATCH_PATH: 5}.get(path, BULK_SIZE))
            if self._rest is None or not path:
                ask = in_bulk(self._client, transfers)
            else:
                ask = over_rest(self._rest, path, _body(path, transfers), secrets.token_hex(8))
            self.entries.append(Entry(transfers, ask, await self._final(transfers, ask), time.monotonic()))
            await asyncio.sleep(PAUSE_S)

    async def _final(self, transfers: Sequence[Transfer], ask: Ask) -> list[str]:
        deadline_s = time.monotonic() + FINISH_S
        while (statuses := await ask()) is None:
            if self._unfinished or time.monotonic() > deadline_s:
                text = f"a request has no final answer {FINISH_S:g} s after a restore"
                self._unfinished = self._unfinished or [Anomaly("unanswered", text, (f"{transfers[:3]}",))]
                return [UNKNOWN] * len(transfers)
            await asyncio.sleep(PAUSE_S)
        return statuses

    async def check(self, since_s: float) -> list[Anomaly]:
        """After a restore, check that the outcomes which the bank now reports add up to its balances.

        ``since_s`` is when the backup began. Requests that were answered later are sent again, since the
        restore may have undone them. Earlier answers must still hold, because the backup includes them.
        """
        turns = asyncio.Semaphore(ASKED_AT_ONCE)

        async def statuses_of(entry: Entry) -> list[str]:
            async with turns:
                return (
                    entry.told if entry.ended_s < since_s else await self._final(entry.transfers, entry.ask)
                )

        answers = await asyncio.gather(*map(statuses_of, self.entries))
        if self._unfinished:
            return self._unfinished
        told: dict[AccountId, int] = {}
        initial = self._client.topology.initial_balance
        for entry, statuses in zip(self.entries, answers, strict=True):
            for (sender, receiver, amount), status in zip(entry.transfers, statuses, strict=True):
                told[sender] = told.get(sender, initial) - amount * (status == COMMITTED)
                told[receiver] = told.get(receiver, initial) + amount * (status == COMMITTED)
        held = await self._client.balances(told, deadline_s=FINISH_S)
        wrong = [each for each in told if held[each] != told[each]]
        evidence = [f"account {each} has {held[each]}, not {told[each]}" for each in wrong]
        # A wrong answer is among the first after the backup began, or the last that still have a commit.
        asked = [
            (entry, statuses)
            for entry, statuses in zip(self.entries, answers, strict=True)
            if entry.ended_s >= since_s and any(sender in wrong for sender, _, _ in entry.transfers)
        ]
        kept = [each for each in asked[SUSPECTS_SHOWN:] if COMMITTED in each[1]][-SUSPECTS_SHOWN:]
        evidence += [
            f"{entry.ended_s - since_s:.2f} s after the backup began: {entry.transfers[:5]} "
            f"were {entry.told[:5]}, and are {statuses[:5]}"
            for entry, statuses in (*asked[:SUSPECTS_SHOWN], *kept)
        ]
        text = "after a restore, the answers do not explain the balances"
        return [Anomaly("untrue_answer", text, tuple(evidence))] if wrong else []


def _body(path: str, transfers: list[Transfer]) -> Any:
    if path == BULK_PATH:
        return dict(zip(("senders", "receivers", "amounts"), zip(*transfers, strict=True), strict=True))
    items = [dict(zip(("sender", "receiver", "amount"), each, strict=True)) for each in transfers]
    return items if path == BATCH_PATH else items[0]
