"""The client for programs that can reach a bank's web site but not its nodes. Each call is a REST request."""

import asyncio
import logging
import math
import secrets
import sys
import time
import zlib
from collections.abc import Awaitable, Callable, Collection, Coroutine, Iterable, Sequence
from functools import partial
from itertools import batched
from typing import Any, Final, NamedTuple
from urllib.parse import parse_qs, urlencode, urlsplit

import msgspec

from consensus import project
from consensus.client.arguments import (
    check_columns,
    check_flat,
    check_integer,
    check_level,
    check_reference,
    check_save,
    check_tx_id,
)
from consensus.client.bank import BankClient
from consensus.client.bulks.shared import Save
from consensus.client.checks import attach_result, read_error, require_committed, require_complete
from consensus.client.delivery.session import OnDone, Session, complete_future
from consensus.client.errors import (
    ClientError,
    HistoryError,
    SecretError,
    UnknownTransactionError,
    UnreachableError,
)
from consensus.client.rest import (
    BULK_TIMEOUT_S,
    STILL_SENDING,
    Answer,
    Reply,
    RestApi,
    cause_of,
    ends_payment,
    is_result,
    may_have_paid,
    scope_in,
)
from consensus.client.results import (
    ABORTED,
    IN_DOUBT,
    INTERRUPTED,
    KEY_REUSED,
    OTHER_BANK,
    OTHER_SCOPE,
    REFUSED,
    STATUS_NAMES,
    UNKNOWN,
    WRONG_SECRET,
    BulkResult,
    ReadValues,
    TxResult,
    from_json,
)
from consensus.client.statements.statement import Request, Statement, time_of
from consensus.net import releases
from consensus.protocol.births import Birth, opening_count
from consensus.protocol.messages.bulk import NOT_RUN
from consensus.protocol.messages.client import Level
from consensus.protocol.messages.entries import Condition
from consensus.protocol.topology import Cluster, Node, Timings, Topology
from consensus.protocol.types import ACCOUNTS_MAX, SCOPED_PREFIX, AccountId, ClusterId, TxId

DEADLINE_MS: Final = 6_000
"""Default deadline of a call. It is longer than the 3 s for which the site itself waits for the bank."""
RESENDABLE_MAX: Final = 10_000
"""Maximum number of unanswered transactions that are stored for resending. The oldest are dropped first."""
BULK_REQUEST_MAX: Final = 50_000
"""The most transfers in one bulk request to a site. They fit its body even with the largest values."""
UNSCOPED_RESUMABLE_S: Final = 23 * 3_600.0
"""A progress that release 0.10 or earlier saved can be resumed for this long.

The site of those releases forgot a key entirely after 24 hours, so a later resume could pay twice.
"""
QUERY_BYTES_MAX: Final = 8_000
"""The most bytes of account ids in the URL of one read.

Proxies such as nginx refuse a request line of more than 8 KiB.
"""
STATEMENT_LINES_MAX: Final = 10_000
"""The most lines of a statement that a site sends in one answer."""
STATEMENT_TIMEOUT_S: Final = 30.0
"""The timeout for one page of a statement.

The site may first wait several seconds for each node that hangs.
"""
_LAST_MS: Final = 253_402_300_799_999
"""The end of the year 9999, the latest time that a query can name."""
_CODES: Final = {name: code for code, name in STATUS_NAMES.items()} | {"undone": NOT_RUN}
_CONDITION_FIELDS: Final = {Condition.BALANCE_AT_LEAST: "min_balance", Condition.VERSION_EQUALS: "version"}
_OUTLIVED: Final = {"restored", "undone"}
_ELSEWHERE: Final = {OTHER_BANK: "in another bank", OTHER_SCOPE: "as another user, or at another site"}
TOKEN_REFUSED: Final = (
    "the site refuses the token; the URL printed when the bank starts has the right one, and so does the "
    "file 'token' of the data folder"
)

_log = logging.getLogger(__name__)


class _Posting(NamedTuple):
    """The request that runs a transaction."""

    path: str
    body: dict[str, Any]
    legs: tuple[int, ...] = ()


def _condition_of(account: AccountId, kind: int, value: int) -> dict[str, int]:
    """A condition in the REST API's form. The site refuses an unknown kind as ``invalid``, as nodes do."""
    return {"account": account, _CONDITION_FIELDS.get(kind, f"kind_{kind}"): value}


class _BulkProgress(NamedTuple):
    """The progress of a ``transfer_many`` through a site. It only names the call's REST requests.

    The site stores the statuses, under the idempotency keys ``<key>-0`` to ``<key>-<requests - 1>``. ``ids``
    are the site's ids of the requests that it has answered. Releases up to 0.6 wrote only the first four
    fields, and only releases up to 0.10 set ``began_s``.
    """

    key: str
    began_s: float
    checksum: int
    requests: int
    bank: str = ""
    ids: tuple[str, ...] = ()


class _Part(NamedTuple):
    """The site's answer to one of the REST requests into which a ``transfer_many`` is divided.

    ``codes`` has the status of each transfer. If some are not final, ``reason`` says why.
    """

    codes: bytes
    reason: str | None = None
    detail: str = ""
    id: str = ""
    incarnation: int = 0


def _is_served(answer: Answer) -> bool:
    return answer.status != 503


def _part_of(result: dict[str, Any]) -> _Part:
    reason, detail = result["reason"], result["detail"] or ""
    if "undone" in result["counts"]:
        reason, detail = "undone", "a reset or a restore has undone transfers"
    codes = bytes(map(_CODES.__getitem__, result["statuses"]))
    return _Part(codes, reason, detail, result["id"], result["incarnation"])


def _codes_so_far(parts: list[_Part], requests: int, size: int) -> bytes:
    """The status code of each of the call's ``size`` transfers, from the site's answers in ``parts``.

    The transfers of a request are in doubt if the request has no answer, or one from before a restore.
    """
    newest, in_doubt = max((part.incarnation for part in parts), default=0), bytes([IN_DOUBT])
    codes = b"".join(
        in_doubt * len(part.codes) if 0 < part.incarnation < newest else part.codes for part in parts
    )
    return codes.ljust(min(size, requests * BULK_REQUEST_MAX), in_doubt).ljust(size, bytes([NOT_RUN]))


async def open_site(url: str, token: str, name: str, timeout_s: float) -> SiteClient:
    """Connect to the bank behind a site.

    Raises:
        UnreachableError: no site answers at ``url``.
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
        raise UnreachableError(f"{api.address}: {_failure(answer)[1]}")
    if "scope" not in answer.body:
        raise UnreachableError(releases.mismatch(f"the site {api.address}", 0, "this client"))
    clusters = [
        Cluster(
            cluster["id"],
            tuple(Node(node["id"], node["host"], node["port"]) for node in cluster["nodes"]),
            cluster["first_account"],
            cluster["last_account"],
        )
        for cluster in answer.body["results"]
    ]
    topology = Topology(tuple(clusters), initial_balance=0, timings=Timings(client_deadline_ms=DEADLINE_MS))
    client = SiteClient(api, topology, answer.body["scope"], name=name)
    await client.start()
    return client


class SiteClient(BankClient):
    """A :class:`BankClient` that makes all its calls through a site's REST API.

    A transaction's id is sent as its Idempotency-Key, and the request is repeated while the site's answer
    says ``retry``. If no try was answered, :meth:`resolve` repeats it once more, which runs it if it has not
    run yet. The site also finds a transaction by that key, so another process can resolve it, or send it
    again.

    New ids and progresses begin with ``scope``, which identifies the user and the site's database. If they
    are sent again by another user or to another database, they pay nothing.
    """

    def __init__(self, api: RestApi, topology: Topology, scope: str, *, name: str = "client") -> None:
        super().__init__(topology, secret="", name=name, raises=True)
        self._api = api
        self._scope = scope
        self._tasks: set[asyncio.Task[Any]] = set()
        self._resendable: dict[TxId, _Posting] = {}
        """The transactions that :meth:`resolve` can send again."""
        for channel in self._channels.values():
            channel.leadership.leader = 0

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None:
        """Make the client usable. It keeps no connection open between calls."""
        self._loop = asyncio.get_running_loop()
        self._running = True

    async def ready(self, timeout_s: float = 10.0) -> bool:
        """Wait until each cluster has a leader; returns False after ``timeout_s``."""
        answer = await self._get(self.now() + timeout_s, "health/ready/")
        return isinstance(answer, Answer) and answer.status == 200

    reachable = ready

    async def wait_open(
        self, tx_id: TxId | str, payers: Iterable[AccountId], *, timeout_s: float | None = None
    ) -> bool:
        """Return True immediately: there is no session to wait for, because the site manages the sessions."""
        return True

    async def close(self) -> None:
        self._running = False
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def count_accounts(self, at_least: int = ACCOUNTS_MAX, *, deadline_s: float | None = None) -> int:
        if check_integer(at_least, "at_least") <= self.topology.accounts:  # no site announces a reset
            return self.topology.accounts
        self.require_running()
        answer = await self._get(self._absolute_deadline(deadline_s), f"accounts/count/?at_least={at_least}")
        if not isinstance(answer, Answer) or answer.status != 200:
            raise read_error(_refused_read(*_failure(answer)))
        self.directory.clear()  # a reset may have lowered the count
        self._learn_of(answer.body["count"])
        return self.last_account

    def _learn_of(self, account: AccountId) -> None:
        """Note that the ids up to ``account`` exist.

        The shard map needs a cluster for them, and any will do, because the site routes every request.
        """
        if account > self.last_account:
            initial = Birth(self.topology.accounts, 0)
            self.directory.learn_births((initial, Birth(account, self.topology.clusters[0].id)))

    def _failure_of(self, reply: Reply) -> tuple[str, str]:
        """The reason and the detail for a request that has failed with ``reply``.

        After a 400 or 404, the client also forgets which accounts exist, since a reset may have removed some.
        """
        if isinstance(reply, Answer) and reply.status in (400, 404):
            self.directory.clear()
        return _failure(reply)

    # --- transactions -----------------------------------------------------

    def session_for(self, prefix: bytes) -> Session:
        return super().session_for(SCOPED_PREFIX + bytes.fromhex(self._scope))

    def submit_nowait(
        self,
        legs: tuple[int, ...],
        on_done: OnDone,
        conditions: tuple[int, ...] = (),
        deadline_s: float | None = None,
        tx_id: TxId | None = None,
        reference: str = "",
    ) -> TxId:
        """Like :meth:`BankClient.submit_nowait`, with a ``reference``."""
        self.require_running()
        legs, conditions = check_flat(legs, 2, "legs"), check_flat(conditions, 3, "conditions")
        if count := opening_count(legs, conditions):
            return self._post(_Posting("accounts/", {"count": count}, legs), on_done, deadline_s, tx_id)
        body: dict[str, Any] = {"legs": list(batched(legs, 2, strict=True)), "reference": reference or None}
        if conditions:
            body["conditions"] = [_condition_of(*each) for each in batched(conditions, 3, strict=True)]
        return self._post(_Posting("transactions/", body, legs), on_done, deadline_s, tx_id)

    def _post(self, posting: _Posting, on_done: OnDone, deadline_s: float | None, tx_id: TxId | None) -> TxId:
        until_s = self._absolute_deadline(deadline_s)
        tx_id = self.new_tx_id() if tx_id is None else check_tx_id(tx_id)
        # The id serves only as the Idempotency-Key, so the session that issued it need not track it.
        session = self._sessions.get(tx_id.session)
        is_unused = session is not None and session.is_reserved(tx_id.number)
        if is_unused:
            self.drop_tx_id(tx_id)
        self._resendable[tx_id] = posting
        if len(self._resendable) > RESENDABLE_MAX:
            del self._resendable[next(iter(self._resendable))]
        fallback = _non_final_result(tx_id, UNKNOWN, "no_answer", "the client was closed", posting.legs)
        transaction = self._transact(tx_id, posting, until_s, was_sent_before=not is_unused)
        self._spawn(transaction, on_done, fallback)
        return tx_id

    def _submitter_with(self, reference: str) -> Callable[..., TxId]:
        return partial(self.submit_nowait, reference=check_reference(reference))

    async def transfer_many(
        self,
        senders: Iterable[AccountId],
        receivers: Iterable[AccountId],
        amounts: Iterable[int],
        *,
        deadline_s: float | None = None,
        save: Save | None = None,
        resume: bytes | None = None,
        keep: bool = False,
    ) -> BulkResult:
        """Like :meth:`BankClient.transfer_many`, but ignores ``keep``, and the result has no ``runs``."""
        columns, store = check_columns(senders, receivers, amounts), check_save(save)
        self.require_running()
        started_s, until_s = (
            self.now(),
            math.inf if deadline_s is None else self._absolute_deadline(deadline_s),
        )
        progress = _start_progress(zlib.crc32(msgspec.msgpack.encode(columns)), resume, self._scope)
        parts: list[_Part] = []
        try:
            for number, start in enumerate(range(0, len(columns[0]), BULK_REQUEST_MAX)):
                part_columns = [column[start : start + BULK_REQUEST_MAX] for column in columns]
                was_sent = number < progress.requests
                reasons = {part.reason for part in parts} - {None}
                # A restore ends the call, but what it has left of the later requests can still be asked.
                if reasons and not (was_sent and reasons <= _OUTLIVED):
                    parts.append(_Part(bytes([IN_DOUBT if was_sent else NOT_RUN]) * len(part_columns[0])))
                    continue
                bank = await self._ask_for_bank(until_s)
                if isinstance(bank, _Part):
                    codes = bytes([IN_DOUBT if was_sent else NOT_RUN]) * len(part_columns[0])
                    parts.append(bank._replace(codes=codes))
                    continue
                key, is_other_bank = f"{progress.key}-{number}", bank and progress.bank not in ("", bank)
                if is_other_bank or scope_in(key) not in ("", self._scope):
                    cause = OTHER_BANK if is_other_bank else OTHER_SCOPE
                    parts = await self._look_up_elsewhere(progress, len(columns[0]), cause)
                    break
                is_unscoped = number == 0 and was_sent and not scope_in(key)
                if is_unscoped and (doubt := await self._doubt_about_owner(key, until_s)):
                    parts.append(_Part(bytes([IN_DOUBT]) * len(part_columns[0]), *doubt))
                    continue
                progress = progress._replace(bank=progress.bank or bank)
                if not was_sent:
                    progress = progress._replace(requests=number + 1)
                    if store is not None:
                        await store(msgspec.msgpack.encode(progress))
                parts.append(await self._send_bulk(key, part_columns, until_s, was_sent))
                if parts[-1].id and len(progress.ids) == number:
                    progress = progress._replace(ids=(*progress.ids, parts[-1].id))
            newest = max((part.incarnation for part in parts), default=0)
            parts = [
                await self._look_up_bulk(part.id, len(part.codes)) if 0 < part.incarnation < newest else part
                for part in parts
            ]
        except (asyncio.CancelledError, KeyboardInterrupt) as interruption:
            codes = _codes_so_far(parts, progress.requests, len(columns[0]))
            result = BulkResult(codes, INTERRUPTED, "", msgspec.msgpack.encode(progress))
            self.interrupted = attach_result(interruption, result)
            raise
        codes = b"".join(part.codes for part in parts)
        reason, detail = next(((part.reason, part.detail) for part in parts if part.reason), (None, ""))
        latency_ms = (self.now() - started_s) * 1e3
        return require_complete(
            BulkResult(codes, reason, detail, msgspec.msgpack.encode(progress), (), latency_ms)
        )

    async def resolve_many(self, progress: bytes, **options: Any) -> BulkResult:
        raise ClientError("a site resolves its bulks by itself; repeat transfer_many with resume=progress")

    async def _ask_for_bank(self, until_s: float) -> str | _Part:
        """Ask the site for its bank's identity, which is "" if there is none. A failure is a ``_Part``."""
        until_s = min(until_s, self.now() + BULK_TIMEOUT_S)

        def names_bank(answer: Answer) -> bool:
            return (
                answer.body["results"][0]["bank"] is not None if answer.status == 200 else _is_served(answer)
            )

        *_, answer = await self._api.repeat(names_bank, until_s, "GET", "clusters/")
        if not isinstance(answer, Answer) or answer.status != 200:
            return _Part(b"", *_failure(answer))
        self._scope = answer.body["scope"]
        bank: str | None = answer.body["results"][0]["bank"]
        return _Part(b"", "no_answer", "no node has reported to the site") if bank is None else bank

    async def _doubt_about_owner(self, key: str, until_s: float) -> tuple[str, str] | None:
        """Ask the site whether this user has sent the bulk request ``key``. Returns None if so, or a failure.

        This is needed for a progress of release 0.10 or earlier, which does not name its user.
        """
        until_s = min(until_s, self.now() + BULK_TIMEOUT_S)
        answer = await self._get(until_s, _path_of_bulk_key(key))
        if isinstance(answer, Answer) and answer.body.get("code") == "not_found":
            return OTHER_SCOPE, "the site has no such call of this user, so nothing ran now"
        return None if is_result(answer) else _failure(answer)

    async def _look_up_elsewhere(self, progress: _BulkProgress, size: int, cause: str) -> list[_Part]:
        """Look up the statuses of a call that began with another bank, site or user, without running it."""
        parts, detail = [], f"the call began {_ELSEWHERE[cause]}, so nothing ran now"
        for number, start in enumerate(range(0, size, BULK_REQUEST_MAX)):
            count = min(BULK_REQUEST_MAX, size - start)
            known = None
            if progress.ids[number:]:
                known = await self._look_up_bulk(progress.ids[number], count)
            elif number < progress.requests:  # its answer was lost, but a restore may have brought its key
                known = await self._look_up(_path_of_bulk_key(f"{progress.key}-{number}"), count)
            part = known if known and known.id else _Part(bytes([IN_DOUBT]) * count, cause)
            is_settled = part.reason is None or part.reason in _OUTLIVED
            parts.append(part if is_settled else part._replace(reason=cause, detail=detail))
        return parts

    async def _send_bulk(self, key: str, columns: list[list[int]], until_s: float, was_sent: bool) -> _Part:
        replies = await self._api.post_bulk(key, columns, until_s)
        answer, was_sent = replies[-1], was_sent or may_have_paid(replies)
        if is_result(answer) and answer.body["state"] == "running":
            return _Part(bytes([IN_DOUBT]) * len(columns[0]), "no_answer", STILL_SENDING)
        if is_result(answer):
            return _part_of(answer.body)
        if isinstance(answer, Answer) and answer.status == 409 and "id" in answer.body:  # it cannot continue
            return await self._look_up_bulk(answer.body["id"], len(columns[0]))
        return _Part(bytes([IN_DOUBT if was_sent else NOT_RUN]) * len(columns[0]), *_failure(answer))

    async def _look_up_bulk(self, bulk_id: str, size: int) -> _Part:
        return await self._look_up(f"transactions/bulk/{bulk_id}/", size)

    async def _look_up(self, path: str, size: int) -> _Part:
        answer = await self._get(self.now() + BULK_TIMEOUT_S, path)
        if is_result(answer) and answer.body["state"] != "running":
            return _part_of(answer.body)
        return _Part(bytes([IN_DOUBT]) * size, "no_answer", f"/api/{path} does not give the statuses")

    async def _transact(
        self, tx_id: TxId, posting: _Posting, until_s: float, was_sent_before: bool
    ) -> TxResult:
        """Post a transaction, with ``tx_id`` as its idempotency key, until it ends or ``until_s`` passes.

        With ``was_sent_before``, an earlier call may have run it, so an error leaves it ``unknown``.
        """
        started_s = self.now()
        path, body, legs = posting
        headers = {"Idempotency-Key": str(tx_id)}
        replies = await self._api.repeat(ends_payment, until_s, "POST", path, body, headers)
        answer = replies[-1]
        # With ``same_key``, even an abort is not final: the site cannot rule out a restore.
        if is_result(answer) and (ends_payment(answer) or answer.body["outcome"] != ABORTED):
            self._resendable.pop(tx_id, None)  # the site has its key, so a resolve need only look it up
            result = from_json(answer.body, legs)
            self._learn_of(result.opened.stop - 1)
            return result
        (reason, detail), outcome = self._failure_of(answer), UNKNOWN
        if isinstance(answer, Answer):
            self._scope = answer.body.get("scope", self._scope)
        if reason == KEY_REUSED or not (was_sent_before or may_have_paid(replies)):
            outcome = ABORTED if isinstance(answer, Answer) and answer.status == 400 else REFUSED
            self._resendable.pop(tx_id, None)  # the caller may pay anew now, so a resolve must not run this
        return _non_final_result(tx_id, outcome, reason, detail, legs, (self.now() - started_s) * 1e3)

    async def _resolve(
        self, tx_id: TxId, cluster: ClusterId | None, payer: AccountId | None, deadline_s: float | None
    ) -> TxResult:
        self.require_running()
        until_s = self._absolute_deadline(deadline_s)
        if tx_id in self._resendable:
            result = await self._transact(tx_id, self._resendable[tx_id], until_s, was_sent_before=True)
            return require_committed(result) if result.reason == KEY_REUSED else result
        answer = await self._get(until_s, f"transactions/{tx_id}/")
        if isinstance(answer, Answer) and answer.body.get("code") == "not_found":
            raise UnknownTransactionError(answer.body["detail"])
        if not is_result(answer):
            return _non_final_result(tx_id, UNKNOWN, *_failure(answer))
        legs = tuple(number for leg in answer.body["legs"] for number in leg)
        if answer.body["undone"] is None:
            detail = "the bank was reset, restored or replaced, and the transaction may have been undone"
            return _non_final_result(tx_id, UNKNOWN, "restored", detail, legs)
        undone = {"outcome": "aborted", "reason": "undone", "accounts": {}} if answer.body["undone"] else {}
        return from_json(answer.body | undone, legs)

    # --- reads ------------------------------------------------------------

    def read_nowait(
        self,
        accounts: tuple[AccountId, ...],
        on_done: Callable[[ReadValues], None],
        level: Level | str = Level.LINEARIZABLE,
        bound_ms: int = 0,
        versions: tuple[int, ...] = (),
        deadline_s: float | None = None,
    ) -> None:
        """Start a read of exactly one account; see :meth:`BankClient.read_nowait`."""
        self.require_running()
        accounts, versions = check_flat(accounts, 1, "accounts"), check_flat(versions, 1, "versions")
        level, bound_ms = check_level(level), check_integer(bound_ms, "bound_ms")
        if len(accounts) != 1:
            raise ClientError("a site reads one account at a time; use balances() for several")
        (account,) = accounts
        fallback = _refused_read("no_answer", "the client was closed")
        query = f"?consistency={level.name.lower()}"
        query += f"&max_age_ms={bound_ms}" if level == Level.BOUNDED and bound_ms else ""
        # For read-your-writes, this header gives the lowest version that the answer may have.
        headers = {"Session-Position": f"{account}={versions[0]}"} if versions else None
        coroutine = self._read(
            account, f"accounts/{account}/{query}", headers, self._absolute_deadline(deadline_s)
        )
        self._spawn(coroutine, on_done, fallback)

    async def _read(
        self, account: AccountId, path: str, headers: dict[str, str] | None, until_s: float
    ) -> ReadValues:
        answer = await self._get(until_s, path, headers)
        if not isinstance(answer, Answer) or answer.status != 200:
            return _refused_read(*self._failure_of(answer))
        body = answer.body
        values = {account: (body["version"], body["balance"])}
        slot = body["position"]["slot"]
        return ReadValues("ok", None, body["cluster"], slot, values, body["epoch"], body["latency_ms"])

    def _start_balance_reads(
        self, accounts: Collection[AccountId], level: Level, deadline: float
    ) -> Sequence[Awaitable[ReadValues]]:
        """Start the reads of ``accounts``. The site routes them, so one request may span several clusters."""
        if len(accounts) == 1:
            return super()._start_balance_reads(accounts, level, deadline)
        self.require_running()
        ids, futures = list(accounts), []
        size = min(self.accounts_per_read, QUERY_BYTES_MAX // len(f"{max(ids)},"))
        fallback = _refused_read("no_answer", "the client was closed")
        for start in range(0, len(ids), size):
            future: asyncio.Future[ReadValues] = self.loop.create_future()
            reading = self._read_balances(ids[start : start + size], level, deadline)
            self._spawn(reading, partial(complete_future, future), fallback)
            futures.append(future)
        return futures

    async def _read_balances(self, ids: list[AccountId], level: Level, until_s: float) -> ReadValues:
        query = f"consistency={level.name.lower()}&ids={','.join(map(str, ids))}"
        answer = await self._get(until_s, f"accounts/balances/?{query}")
        if not isinstance(answer, Answer) or answer.status != 200:
            return _refused_read(*self._failure_of(answer))
        values = {
            account: (0, balance) for account, balance in zip(ids, answer.body["balances"], strict=True)
        }
        return ReadValues("ok", None, cluster=0, slot=0, values=values, epoch=0, latency_ms=0.0)

    async def statement_for(self, request: Request, deadline_s: float | None = None) -> Statement:
        """Fetch the statement from the site, in several requests if it is long."""
        await self._require_accounts((request.account,), deadline_s)
        self.require_running()
        bounds = {"since": request.since_ms, "until": request.until_ms}
        times = {name: time_of(min(max(0, ms), _LAST_MS)) for name, ms in bounds.items() if ms is not None}
        pages: list[Statement] = []
        left, cursor = request.limit or sys.maxsize, str(request.cursor) if request.cursor else None
        while left > 0 and (cursor or not pages):
            query = urlencode(
                {"limit": min(left, STATEMENT_LINES_MAX), **times, **({"cursor": cursor} if cursor else {})}
            )
            page = await self._statement_page(request.account, query, deadline_s)
            pages.append(page)
            left -= len(page.results)
            cursor = page.next and parse_qs(urlsplit(page.next).query)["cursor"][0]
        lines = [line for page in pages for line in page.results]
        gaps = [gap for page in pages for gap in page.gaps]
        opening = {
            name: getattr(pages[-1], name) for name in ("opening_balance", "opening_known", "opening_time")
        }
        missing = any(page.references_missing for page in pages)
        return msgspec.structs.replace(
            pages[0],
            results=lines,
            gaps=gaps,
            complete=not gaps,
            next=cursor,
            references_missing=missing,
            **opening,
        )

    async def _statement_page(self, account: AccountId, query: str, deadline_s: float | None) -> Statement:
        until_s = self._absolute_deadline(STATEMENT_TIMEOUT_S if deadline_s is None else deadline_s)
        path = f"accounts/{account}/statement/?{query}"
        *_, answer = await self._api.repeat(lambda _: True, until_s, "GET", path)
        if isinstance(answer, Answer) and answer.status == 200:
            return msgspec.convert(answer.body, Statement)
        reason, detail = self._failure_of(answer)
        if isinstance(answer, Answer) and answer.status == 400:
            raise ValueError(detail)
        if reason in ("busy", "reset", "unbalanced"):
            raise HistoryError(detail, reason)
        raise read_error(_refused_read(reason, detail))

    # --- requests ---------------------------------------------------------

    def _absolute_deadline(self, deadline_s: float | None) -> float:
        return self.now() + self._timeout_s(deadline_s)

    def _spawn[T](self, coroutine: Coroutine[Any, Any, T], on_done: Callable[[T], None], fallback: T) -> None:
        """Run ``coroutine`` in a task, and call ``on_done`` with its result.

        If the task is cancelled or fails, ``on_done`` gets ``fallback`` instead.
        """

        def on_task_done(task: asyncio.Task[T]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and task.exception() is not None:
                _log.error("%s: a request failed", self._name, exc_info=task.exception())
            on_done(fallback if task.cancelled() or task.exception() is not None else task.result())

        task = self.loop.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(on_task_done)

    async def _get(self, until_s: float, path: str, headers: dict[str, str] | None = None) -> Reply:
        return (await self._api.repeat(_is_served, until_s, "GET", path, None, headers))[-1]


def _path_of_bulk_key(key: str) -> str:
    return f"transactions/by-key/?{urlencode({'kind': 'bulk', 'key': key})}"


def _start_progress(checksum: int, resume: bytes | None, scope: str) -> _BulkProgress:
    if resume is None:
        return _BulkProgress(SCOPED_PREFIX.hex() + scope + secrets.token_hex(8), 0.0, checksum, 0)
    try:
        progress = msgspec.msgpack.decode(resume, type=_BulkProgress)
    except msgspec.DecodeError, TypeError:
        raise ValueError("resume: not the progress of a transfer_many through a site") from None
    if progress.checksum != checksum:
        raise ValueError("resume: this is the progress of other transfers")
    if progress.began_s and time.time() - progress.began_s > UNSCOPED_RESUMABLE_S:
        raise ValueError("resume: too old; the site no longer knows which of the transfers ran")
    return progress


def _non_final_result(
    tx_id: TxId, outcome: str, reason: str, detail: str, legs: tuple[int, ...] = (), latency_ms: float = 0.0
) -> TxResult:
    return TxResult(
        tx_id, outcome, reason, (), legs, stored=None, epoch=0, latency_ms=latency_ms, detail=detail
    )


def _refused_read(reason: str, detail: str) -> ReadValues:
    return ReadValues("refused", reason, cluster=0, slot=0, values={}, epoch=0, latency_ms=0.0, detail=detail)


def _failure(reply: Reply) -> tuple[str, str]:
    """The reason and the detail for the result of a request that has failed with ``reply``."""
    if not isinstance(reply, Answer):
        return "no_answer", str(reply)
    if reply.status == 401:
        return WRONG_SECRET, TOKEN_REFUSED
    reason = reply.body.get("reason") or reply.body.get("code") or f"status_{reply.status}"
    return str(reason), cause_of(reply)
