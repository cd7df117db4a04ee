"""The client for programs that can reach a bank's web site but not its nodes. Each call is a REST request."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Final, TypeVar

from consensus import project
from consensus.client.bank import BankClient
from consensus.client.errors import ClientError, SecretError, UnknownTransactionError, UnreachableError
from consensus.client.rest import Answer, RestApi
from consensus.client.results import ABORTED, REFUSED, UNKNOWN, WRONG_SECRET, ReadValues, TxResult, from_json
from consensus.client.session import OnDone
from consensus.protocol.messages.client import Level
from consensus.protocol.topology import Cluster, Node, Timings, Topology
from consensus.protocol.types import AccountId, ClusterId, TxId

T = TypeVar("T")

DEADLINE_MS: Final = 6_000
"""Default deadline of a call. The site itself gives up after the topology's client deadline, 3 s."""
RETRY_S: Final = 0.25
SERVER_FAILURES: Final = frozenset((500, 502, 504))
"""HTTP statuses that mean that the site or its proxy failed, possibly after submitting the transaction."""
RESENDABLE_MAX: Final = 10_000
"""Maximum number of requests that are stored so that they can be resent; the oldest are dropped."""
TOKEN_REFUSED: Final = (
    "the site refuses the token; the URL printed when the bank starts has the right one, and so does the "
    "file 'token' of the data folder"
)

_log = logging.getLogger(__name__)


async def open_site(url: str, token: str, name: str, timeout_s: float) -> SiteClient:
    """Connect to the bank behind a site.

    Raises:
        UnreachableError: no site answers there.
        SecretError: the site refuses the token.
    """
    try:
        api = RestApi(url, token)
    except ValueError as error:
        raise UnreachableError(f"connect() {error}") from error
    try:
        answer = await api.ask("GET", "clusters/", timeout_s=timeout_s)
    except UnreachableError as error:
        advice = f"start the bank with `{project.START_COMMAND}`, or use the URL printed at its start"
        raise UnreachableError(f"{error}; {advice}") from error
    if answer.status == 401:
        raise SecretError(TOKEN_REFUSED)
    if answer.status != 200:
        raise UnreachableError(f"{api.address}: {_detail(answer)}")
    clusters = [
        Cluster(
            row["id"],
            tuple(Node(node["id"], node["host"], node["port"]) for node in row["nodes"]),
            row["first_account"],
            row["last_account"],
        )
        for row in answer.body["results"]
    ]
    topology = Topology(tuple(clusters), 0, Timings(client_deadline_ms=DEADLINE_MS))
    client = SiteClient(api, topology, name=name)
    await client.start()
    return client


class SiteClient(BankClient):
    """A :class:`BankClient` without connections to nodes.

    A transaction is resent until the site answers. Every attempt has the same Idempotency-Key header, so the
    transaction runs at most once. After an unknown outcome, :meth:`resolve` repeats the request: this runs
    the transaction if it has not yet run.
    """

    accounts_per_read = 1

    def __init__(self, api: RestApi, topology: Topology, *, name: str = "client") -> None:
        super().__init__(topology, "", name=name, raises=True)
        self._api = api
        self._tasks: set[asyncio.Task[Any]] = set()
        self._resendable: dict[TxId, tuple[int, ...]] = {}
        """The legs of the transactions that :meth:`resolve` can send again."""
        for channel in self._channels.values():
            channel.leadership.leader = 0  # unknown

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None:
        """Make the client usable. It keeps no connection open between calls."""
        self._loop = asyncio.get_running_loop()
        self._running = True

    async def ready(self, timeout_s: float = 10.0) -> bool:
        """Wait until each cluster has a leader; returns False after ``timeout_s``."""
        answer, _ = await self._request_with_retries(self.now() + timeout_s, "GET", "health/ready/")
        return isinstance(answer, Answer) and answer.status == 200

    reachable = ready

    async def wait_open(
        self, tx_id: TxId, payers: Iterable[AccountId], *, timeout_s: float | None = None
    ) -> bool:
        """Return True immediately, because the site manages the sessions."""
        return True

    async def close(self) -> None:
        """Close the client. Pending transactions end as ``unknown``."""
        self._running = False
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    # --- transactions -----------------------------------------------------

    def submit_nowait(
        self,
        legs: tuple[int, ...],
        on_done: OnDone,
        conditions: tuple[int, ...] = (),
        deadline_s: float | None = None,
        tx_id: TxId | None = None,
        age_us: int = 0,
    ) -> TxId:
        """Like :meth:`BankClient.submit_nowait`, but rejects ``conditions`` and ignores ``age_us``."""
        self.require_running()
        if conditions:
            raise ClientError("a site does not accept conditions; connect to the bank's data folder instead")
        tx_id = tx_id or self.new_tx_id()
        self.drop_tx_id(tx_id)  # the id serves only as the Idempotency-Key, so its session need not track it
        self._resendable[tx_id] = legs
        if len(self._resendable) > RESENDABLE_MAX:
            del self._resendable[next(iter(self._resendable))]
        fallback = TxResult(tx_id, UNKNOWN, "no_answer", (), legs, None, 0, 0.0, "the client was closed")
        self._spawn(self._transact(tx_id, legs, self._absolute_deadline(deadline_s)), on_done, fallback)
        return tx_id

    async def _transact(
        self, tx_id: TxId, legs: tuple[int, ...], until_s: float, was_sent: bool = False
    ) -> TxResult:
        """Send a transaction.

        If ``was_sent`` is set, an earlier copy may have run, so errors mean ``unknown``.
        """
        started = self.now()
        body = {"legs": [legs[at : at + 2] for at in range(0, len(legs), 2)]}
        answer, maybe_received = await self._request_with_retries(
            until_s, "POST", "transactions/", body, {"Idempotency-Key": str(tx_id)}
        )
        if isinstance(answer, Answer) and answer.status in (200, 202):
            return from_json(answer.body, legs)
        outcome, reason, detail = REFUSED, "no_answer", str(answer)
        if isinstance(answer, Answer):
            reason, detail = _reason(answer), _detail(answer)
            outcome = ABORTED if answer.status in (400, 422) else REFUSED
            maybe_received = maybe_received or answer.status in SERVER_FAILURES
        if maybe_received or was_sent:
            outcome = UNKNOWN
        return TxResult(tx_id, outcome, reason, (), legs, None, 0, (self.now() - started) * 1e3, detail)

    async def _resolve(
        self, tx_id: TxId, cluster: ClusterId | None, payer: AccountId | None, deadline_s: float | None
    ) -> TxResult:
        self.require_running()
        until = self._absolute_deadline(deadline_s)
        if tx_id in self._resendable:
            return await self._transact(tx_id, self._resendable[tx_id], until, was_sent=True)
        answer, _ = await self._request_with_retries(until, "GET", f"transactions/{tx_id}/")
        if not isinstance(answer, Answer):
            return TxResult(tx_id, UNKNOWN, "no_answer", (), (), None, 0, 0.0, str(answer))
        if answer.status == 404:
            raise UnknownTransactionError(_detail(answer))
        if answer.status != 200:
            return TxResult(tx_id, UNKNOWN, _reason(answer), (), (), None, 0, 0.0, _detail(answer))
        return from_json(answer.body, tuple(number for leg in answer.body["legs"] for number in leg))

    # --- reads ------------------------------------------------------------

    def read_nowait(
        self,
        accounts: tuple[AccountId, ...],
        on_done: Callable[[ReadValues], None],
        level: Level = Level.LINEARIZABLE,
        bound_ms: int = 0,
        versions: tuple[int, ...] = (),
        deadline_s: float | None = None,
    ) -> None:
        """Start a read of exactly one account; see :meth:`BankClient.read_nowait`."""
        self.require_running()
        if len(accounts) != 1:
            raise ClientError("a site reads one account at a time; use balances() for several")
        (account,) = accounts
        fallback = ReadValues("refused", "no_answer", 0, 0, {}, 0, 0.0, "the client was closed")
        query = f"?consistency={level.name.lower()}"
        query += f"&max_age_ms={bound_ms}" if level == Level.BOUNDED and bound_ms else ""
        headers = {"Session-Position": f"{account}={versions[0]}"} if versions else None
        work = self._read(
            account, f"accounts/{account}/{query}", headers, self._absolute_deadline(deadline_s)
        )
        self._spawn(work, on_done, fallback)

    async def _read(
        self, account: AccountId, path: str, headers: dict[str, str] | None, until_s: float
    ) -> ReadValues:
        answer, _ = await self._request_with_retries(until_s, "GET", path, None, headers)
        if not isinstance(answer, Answer):
            return ReadValues("refused", "no_answer", 0, 0, {}, 0, 0.0, str(answer))
        body = answer.body
        if answer.status != 200:
            return ReadValues("refused", _reason(answer), 0, 0, {}, 0, 0.0, _detail(answer))
        values = {account: (body["version"], body["balance"])}
        slot = body["position"]["slot"]
        return ReadValues("ok", None, body["cluster"], slot, values, body["epoch"], body["latency_ms"])

    # --- requests ---------------------------------------------------------

    def _absolute_deadline(self, deadline_s: float | None) -> float:
        return self.now() + (self._deadline_s if deadline_s is None else deadline_s)

    def _spawn(self, work: Coroutine[Any, Any, T], on_done: Callable[[T], None], fallback: T) -> None:
        """Call ``on_done`` with the result of ``work``, or with ``fallback`` if it is cancelled or fails."""

        def finish(task: asyncio.Task[T]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and task.exception() is not None:
                _log.error("%s: a request failed", self._name, exc_info=task.exception())
            on_done(fallback if task.cancelled() or task.exception() is not None else task.result())

        task = self.loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(finish)

    async def _request_with_retries(
        self, until_s: float, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None
    ) -> tuple[Answer | UnreachableError, bool]:
        """Repeat a request while the site is unreachable or busy, until ``until_s``.

        Returns the last answer or error, and whether the site may have received a request without answering.
        """
        maybe_received = False
        while True:
            answer: Answer | UnreachableError
            try:
                left_s = max(until_s - self.now(), RETRY_S)
                answer = await self._api.ask(method, path, body, headers, timeout_s=left_s)
                # 409 and 503 mean that the site is busy. But the code "refused" is not retried, because the
                # site has already retried the request on the bank.
                if answer.status not in (409, 503) or answer.body.get("code") == "refused":
                    return answer, maybe_received
            except UnreachableError as error:
                answer = error
                maybe_received = maybe_received or not isinstance(error.__cause__, ConnectionRefusedError)
            if self.now() + RETRY_S >= until_s:
                return answer, maybe_received
            await asyncio.sleep(RETRY_S)


def _reason(answer: Answer) -> str:
    if answer.status == 401:
        return WRONG_SECRET
    return str(answer.body.get("reason") or answer.body.get("code") or f"status_{answer.status}")


def _detail(answer: Answer) -> str:
    if answer.status == 401:
        return TOKEN_REFUSED
    text = str(answer.body.get("detail") or answer.body.get("title") or f"it answered {answer.status}")
    return text.partition("; nothing was done")[0]  # the exception adds this part again
