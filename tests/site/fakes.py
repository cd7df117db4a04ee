"""Fakes for testing the site without running a bank.

:class:`Site` sends requests as a browser would. :class:`FakeBank` replaces the client through which the site
uses the bank. :class:`FakeWorker` replaces a node process that connects to the site.
"""

import asyncio
import json
import secrets
from collections import defaultdict
from collections.abc import Callable
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import msgspec
from channels.testing import HttpCommunicator, WebsocketCommunicator
from django.conf import settings

from consensus.client.bulks import restored
from consensus.client.bulks.shared import Flight, Progress, codes_of, decode_progress, encode_progress
from consensus.client.checks import read_error
from consensus.client.errors import ClientError, OperatorError, UnknownAccountError, UnknownTransactionError
from consensus.client.keyed_sessions import KeyedSessions
from consensus.client.results import BulkResult, ReadValues, Run, TxResult, from_outcome
from consensus.client.statements.statement import Line, Request, Statement
from consensus.core.bank.origin import Ancestor, Origin
from consensus.protocol import codec, seals
from consensus.protocol.births import Birth, opening_count
from consensus.protocol.messages import control
from consensus.protocol.messages.bulk import NOT_RUN
from consensus.protocol.messages.client import Level, Outcome
from consensus.protocol.messages.control import Command, CommandReply, Hello, Role, Telemetry, Welcome
from consensus.protocol.types import KEYED_MARK, ZERO_PREFIX, Ballot, TxId, payer_of

TIMEOUT_S = 10
type _OnDone = Callable[[TxResult], None]


class Answer:
    """An HTTP response."""

    def __init__(self, response: dict[str, Any]) -> None:
        self.status: int = response["status"]
        raw_headers = response["headers"]
        self.headers = {name.decode().lower(): value.decode("latin-1") for name, value in raw_headers}
        self.cookies = [value.decode() for name, value in raw_headers if name.lower() == b"set-cookie"]
        self.body: bytes = response["body"]

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def text(self) -> str:
        return self.body.decode()


class _StreamingCommunicator(HttpCommunicator):
    async def receive_output(self, timeout: float = 1) -> Any:
        """Default ``body`` to empty: Django omits it in the last message of a streamed response."""
        return {"body": b"", **(await super().receive_output(timeout))}


class Site:
    """A test client for the whole ASGI stack. Like a browser, it keeps cookies between requests."""

    def __init__(self, application: Any) -> None:
        self.application = application
        self.cookies: dict[str, str] = {}

    async def request(
        self,
        method: str,
        path: str,
        body: bytes = b"",
        headers: dict[str, str] | None = None,
        token: str | None = "the-token",
    ) -> Answer:
        all_headers = {"host": "localhost"} | {name.lower(): value for name, value in (headers or {}).items()}
        if token is not None:
            all_headers["authorization"] = f"Token {token}"
        if self.cookies:
            all_headers["cookie"] = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        if body:
            all_headers.setdefault("content-length", str(len(body)))
        raw_headers = [(name.encode(), value.encode("latin-1")) for name, value in all_headers.items()]
        communicator = _StreamingCommunicator(self.application, method, path, body, raw_headers)
        answer = Answer(await communicator.get_response(TIMEOUT_S))
        await communicator.wait(TIMEOUT_S)
        for cookie in answer.cookies:
            name, _, value = cookie.partition(";")[0].partition("=")
            self.cookies[name] = value
        return answer

    async def get(self, path: str, **kwargs: Any) -> Answer:
        return await self.request("GET", path, **kwargs)

    async def post(self, path: str, data: Any = None, **kwargs: Any) -> Answer:
        """POST ``data`` as JSON. Bytes are sent unchanged."""
        headers = {"content-type": "application/json"} | kwargs.pop("headers", {})
        body = data if isinstance(data, bytes) else b"" if data is None else json.dumps(data).encode()
        return await self.request("POST", path, body, headers, **kwargs)

    async def form(self, path: str, headers: dict[str, str] | None = None, **fields: Any) -> Answer:
        """POST a form as the signed-in browser. The CSRF token comes from the cookie, not from a page."""
        if settings.CSRF_COOKIE_NAME not in self.cookies:
            await self.get("/reset/", token=None)  # this page has a form, so it sets the CSRF cookie
        csrf_token = self.cookies[settings.CSRF_COOKIE_NAME]
        self.cookies.pop("messages", None)  # in a browser, the form's page would have consumed them
        body = "&".join(
            f"{name}={value}" for name, value in {**fields, "csrfmiddlewaretoken": csrf_token}.items()
        )
        all_headers = {"content-type": "application/x-www-form-urlencoded", **(headers or {})}
        return await self.request("POST", path, body.encode(), all_headers, token=None)

    async def sign_in(self) -> None:
        answer = await self.get("/?token=the-token", token=None)
        assert answer.status == 302

    def live(self, **headers: str) -> WebsocketCommunicator:
        """A connection to the live socket, as the signed-in browser opens it."""
        all_headers = {"host": "localhost", "origin": "http://localhost", **headers}
        if self.cookies:
            all_headers["cookie"] = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        raw_headers = [(name.encode(), value.encode()) for name, value in all_headers.items() if value]
        return WebsocketCommunicator(self.application, "/ws/live/", raw_headers)


class _Balances(dict):
    """Tests use it as a dictionary, and the site calls it as ``BankClient.balances``."""

    async def __call__(self, accounts: list[int], level: Level) -> dict[int, int]:
        return {account: self[account] for account in accounts}


class FakeBank:
    """Replaces the bank's client, and keeps balances and outcomes in memory.

    Like the real nodes, it forgets outcomes. A transaction number is *open* from :meth:`new_tx_id` until the
    id is dropped or its outcome is delivered. Outcomes below the lowest open number of a session can no
    longer be resolved.

    Each submission takes the first item of ``verdicts``, which decides what happens to it:

    * ``commit`` (the default): the transaction is applied, and its outcome is delivered.
    * ``unknown``: the transaction is applied, but the answer is lost.
    * ``lost``: the transaction never reaches the bank, and there is no answer.
    * ``refused:<reason>``: the bank refuses the transaction.

    Attributes:
        gate: if not None, submissions wait for this event.
        moved: the new cluster of each account that has moved.
        stored: all outcomes, including those that count as forgotten.
        keep_flags: for each call of :meth:`submit`, whether the transaction was to be traced in full.
        keyed: the ids that were reserved for keys, whose loss the site can notice.
        closed: the clusters that refuse to open a session.
        statements: pages to return, or errors to raise. Without any, a statement has all ``lines``.
    """

    def __init__(self, accounts: int, balance: int) -> None:
        self.balances = _Balances.fromkeys(range(1, accounts + 1), balance)
        self.versions = dict.fromkeys(range(1, accounts + 1), 0)
        self._initial = accounts
        self._opening_counts: dict[TxId, int] = {}
        self.incarnation = 0
        self.origins: dict[int, Any] = {}
        self.verdicts: list[str] = []
        self.gate: asyncio.Event | None = None
        self.moved: dict[int, int] = {}
        self.stored: dict[TxId, Outcome] = {}
        self.submitted: list[tuple[TxId, tuple[int, ...]]] = []
        self.conditions: list[tuple[int, ...]] = []
        self.reserved: set[TxId] = set()
        self.keep_flags: list[bool] = []
        self.dispatcher = SimpleNamespace(bulks=SimpleNamespace(hindrance=None))
        self.read_refusal = ""
        self.reads: list[tuple[Any, ...]] = []
        self.lines: dict[int, list[Line]] = defaultdict(list)
        self.statements: list[Statement | Exception] = []
        self.statement_requests: list[Request] = []
        self.starts = self.closes = 0
        self.closed: set[int] = set()
        self._last_number = 0
        self.keyed: set[TxId] = set()
        self.session = bytes(range(16))
        self._open_numbers_by_session: dict[bytes, dict[int, None]] = {}
        """The inner dicts serve as ordered sets, with the numbers in ascending order."""
        self._legs_in_flight: dict[TxId, tuple[int, ...]] = {}
        self._current_sessions: set[bytes] = set()
        """The sessions used since the last start. Open numbers of earlier sessions stay open."""

    async def start(self) -> None:
        if self.starts:
            self._current_sessions.clear()
            self.session = self.session[:4] + secrets.token_bytes(12)
        self.starts += 1

    async def close(self) -> None:
        self.closes += 1

    def cluster_of(self, account: int) -> int:
        return self.moved.get(account, 1 if account <= self._initial // 2 else 2)

    @property
    def last_account(self) -> int:
        return len(self.balances)

    @property
    def directory(self) -> Any:
        return SimpleNamespace(births=(Birth(self._initial, 0), Birth(self.last_account, 2)))

    async def count_accounts(self, at_least: int) -> int:
        if self.read_refusal and at_least > self.last_account:
            raise read_error(ReadValues("refused", self.read_refusal, 2, 0, {}, 0, 1.0))
        return self.last_account

    def _open(self, tx_id: TxId, count: int) -> Outcome:
        opened = dict.fromkeys(range(self.last_account + 1, self.last_account + 1 + count), 0)
        self.balances.update(opened)
        self.versions.update(opened)
        slot, ballot = len(self.stored) + 1, self._ballot(self._initial)
        self.stored[tx_id] = Outcome(0, slot, 0, ballot, (-count, min(opened)), (), self._initial)
        return self.stored[tx_id]

    owner_of = cluster_of

    def clusters_of(self, legs: tuple[int, ...]) -> tuple[int, ...]:
        """The clusters of a transaction. As in the real client, the payer's cluster comes first."""
        accounts = [payer_of(legs), *legs[::2]]
        return tuple(dict.fromkeys(map(self.cluster_of, accounts)))

    def new_tx_id(self, *, keep: bool = False, ambient: bool = False, mark: bytes = b"") -> TxId:
        self._last_number += 1
        tx_id = TxId(ZERO_PREFIX + self.session[8:] if ambient else self.session, self._last_number)
        self.reserved.add(tx_id)
        if mark == KEYED_MARK:
            self.keyed.add(tx_id)
        self._current_sessions.add(tx_id.session)
        self._open_numbers_by_session.setdefault(tx_id.session, {})[tx_id.number] = None
        return tx_id

    async def wait_open(self, tx_id: TxId, payers: Any, *, timeout_s: float | None = None) -> bool:
        """Return whether the session is open in all of the payers' clusters."""
        return not self.closed & {self.cluster_of(payer) for payer in payers}

    async def keyed_sessions(self, cluster: int) -> KeyedSessions | None:
        """The ids are not really marked, and every cluster knows them all."""
        if cluster in self.closed:
            return None
        numbers = {self.session.hex(): 0} | {
            tx.session.hex(): tx.number for tx in sorted(self.keyed.intersection(self.stored))
        }
        return KeyedSessions("", self.incarnation, numbers, bool(self.moved))

    def drop_tx_id(self, tx_id: TxId) -> None:
        if tx_id not in self.reserved:
            raise ClientError(f"{tx_id} is not an unused id of this client")
        self.reserved.remove(tx_id)
        self._close_number(tx_id)

    def guard_outcomes(self) -> None:
        pass

    def release_resolved(self, tx_id: TxId) -> None:
        self._close_number(tx_id)

    def _close_number(self, tx_id: TxId) -> None:
        if tx_id.session in self._current_sessions:
            self._open_numbers_by_session[tx_id.session].pop(tx_id.number, None)

    def has_forgotten(self, tx_id: TxId) -> bool:
        """Whether this id and all earlier ids of its session are no longer open."""
        open_numbers = self._open_numbers_by_session.get(tx_id.session)
        return open_numbers is not None and tx_id.number < next(iter(open_numbers), self._last_number + 1)

    def _ballot(self, payer: int) -> Ballot:
        return Ballot(1, 1 if self.cluster_of(payer) == 1 else 4)

    def _apply(self, tx_id: TxId, legs: tuple[int, ...]) -> Outcome:
        if count := self._opening_counts.get(tx_id):
            return self._open(tx_id, count)
        deltas = list(zip(legs[::2], legs[1::2], strict=True))
        is_overdraft = any(self.balances[account] + delta < 0 for account, delta in deltas)
        for account, delta in () if is_overdraft or tx_id.session.startswith(ZERO_PREFIX) else deltas:
            self.balances[account] += delta
            self.versions[account] += 1
            partner = next(other for other, _ in deltas if other != account)
            after = self.versions[account], self.balances[account]
            self.lines[account].insert(0, Line(str(tx_id), datetime.now(UTC), delta, partner, *after))
        leg_states = tuple(
            value for account, _ in deltas for value in (self.versions[account], self.balances[account])
        )
        participants = () if is_overdraft else self.clusters_of(legs)[1:]
        # Each participant has five numbers: cluster, slot, index, ballot round and ballot node.
        parts = tuple(value for cluster in participants for value in (cluster, 7, 0, 1, 4))
        status, slot = int(is_overdraft), len(self.stored) + 1  # status 1 is INSUFFICIENT_FUNDS
        self.stored[tx_id] = Outcome(
            status, slot, 0, self._ballot(payer_of(legs)), leg_states, parts, payer_of(legs)
        )
        return self.stored[tx_id]

    def submit_nowait(
        self,
        legs: tuple[int, ...],
        on_done: _OnDone,
        conditions: tuple[int, ...] = (),
        deadline_s: float | None = None,
        tx_id: TxId | None = None,
    ) -> TxId:
        if tx_id is not None and tx_id not in self.reserved:
            raise ClientError(f"{tx_id} is not an unused id of this client")
        tx_id = tx_id or self.new_tx_id()
        self.reserved.discard(tx_id)
        self.submitted.append((tx_id, legs))
        self.conditions.append(conditions)
        self._opening_counts[tx_id] = opening_count(legs, conditions)
        self._legs_in_flight[tx_id] = legs
        verdict = self.verdicts.pop(0) if self.verdicts else "commit"
        answer_coroutine = self._answer(tx_id, legs, self.clusters_of(legs), verdict, on_done)
        asyncio.get_running_loop().create_task(answer_coroutine)
        return tx_id

    async def _answer(
        self, tx_id: TxId, legs: tuple[int, ...], clusters: tuple[int, ...], verdict: str, on_done: _OnDone
    ) -> None:
        if self.gate is not None:
            await self.gate.wait()
        del self._legs_in_flight[tx_id]
        if verdict.startswith("refused:"):
            self._close_number(tx_id)
            reason = verdict.removeprefix("refused:")
            on_done(TxResult(tx_id, "refused", reason, clusters, legs, None, 0, 1.5))
            return
        if verdict != "lost":
            outcome = self._apply(tx_id, legs)
        if verdict == "commit":
            self._close_number(tx_id)
            on_done(from_outcome(tx_id, clusters, legs, outcome, 0, 1.5))
        else:
            on_done(TxResult(tx_id, "unknown", "no_answer", clusters, legs, None, 0, 1.5))

    async def submit(
        self,
        legs: tuple[int, ...],
        conditions: tuple[int, ...] = (),
        *,
        tx_id: TxId | None = None,
        keep: bool = False,
    ) -> TxResult:
        self.keep_flags.append(keep)
        future: asyncio.Future[TxResult] = asyncio.get_running_loop().create_future()
        self.submit_nowait(legs, future.set_result, conditions, None, tx_id)
        return await future

    async def resolve(
        self,
        tx_id: TxId,
        *,
        cluster: int | None = None,
        payer: int | None = None,
        deadline_s: float | None = None,
    ) -> TxResult:
        """Ask the payer's current cluster for the outcome, or ``cluster`` if no payer is given.

        A cluster that no longer owns the payer does not have the outcome, so the result is unknown.
        """
        queried_cluster = cluster if payer is None else self.cluster_of(payer)
        assert queried_cluster is not None, "the real client raises UnknownTransactionError"
        if payer is not None and payer > self.last_account:
            raise UnknownTransactionError(f"{tx_id} is not open in this client")
        if tx_id in self._legs_in_flight or self.has_forgotten(tx_id):
            reason = "in_doubt" if tx_id in self._legs_in_flight else "session_expired"
            return TxResult(tx_id, "unknown", reason, (queried_cluster,), (), None, 0, 2.0)
        # Status 6 is COORDINATOR_TIMEOUT.
        timeout_abort = Outcome(6, len(self.stored) + 1, 0, self._ballot(payer or 0), (), (), payer or 0)
        outcome = self.stored.get(tx_id)
        if outcome is not None and outcome.payer and self.cluster_of(outcome.payer) != queried_cluster:
            return TxResult(tx_id, "unknown", "no_payer", (queried_cluster,), (), None, 0, 2.0)
        if outcome is None:
            outcome = self.stored[tx_id] = timeout_abort
        result = from_outcome(tx_id, (queried_cluster,), (), outcome, len(self.moved), 2.0)
        return msgspec.structs.replace(result, resolved_in=self.incarnation)

    async def wait_for_incarnation(self, at_least: int) -> bool:
        return self.incarnation >= at_least

    async def transfer_many(self, *columns: list[int], save: Any, resume: bytes | None) -> BulkResult:
        """Like the real one, with a bulk for each transfer. It gives up at the first that does not run."""
        start = Progress(0, bytes([NOT_RUN]) * len(columns[0]), [], self.incarnation)
        result = await self.resolve_many(resume or encode_progress(start))
        progress, runs, reason = decode_progress(result.progress), list(result.runs), result.reason
        if progress.incarnation != self.incarnation:
            return result
        guard = self.new_tx_id()
        for row, (sender, receiver, amount) in enumerate(zip(*columns, strict=True)):
            if progress.codes[row] == NOT_RUN and not reason:
                flight = Flight(self.new_tx_id(mark=KEYED_MARK), self.cluster_of(sender), sender, [row])
                if failure := await self.dispatcher.bulks.hindrance(flight.id.session, sender, 0.5):
                    reason = failure[0]
                    break
                await save(encode_progress(progress._replace(flights=[flight])))
                outcome = await self.submit((sender, -amount, receiver, amount), tx_id=flight.id)
                progress = _after(progress, flight, outcome)
                if outcome.stored is None:
                    reason = outcome.reason
                else:
                    runs.append(Run([row], outcome, False, *columns[:2]))
        await save(data := encode_progress(progress))
        if not reason:
            self.drop_tx_id(guard)
        return BulkResult(codes_of(data), reason, "", data, runs)

    async def resolve_many(self, data: bytes, save: Any = None) -> BulkResult:
        def ask(flight: Flight) -> Any:
            return self.resolve(flight.id, payer=flight.payer)

        progress, reason = decode_progress(data), None
        if progress.incarnation != self.incarnation:
            return BulkResult(await restored.codes_now(progress, self.origins, ask), "reset", "", data)
        flights, progress = progress.flights, progress._replace(flights=[])
        for flight in flights:
            outcome = await ask(flight)
            if outcome.stored is not None:
                self._close_number(flight.id)
            progress = _after(progress, flight, outcome)
            reason = outcome.reason if outcome.stored is None else reason
        data = encode_progress(progress)
        return BulkResult(codes_of(data), reason, "", data)

    async def read(
        self, accounts: tuple[int, ...], level: Level, *, bound_ms: int = 0, versions: tuple[int, ...] = ()
    ) -> ReadValues:
        self.reads.append((accounts, level, bound_ms, versions))
        if self.read_refusal:
            return ReadValues("refused", self.read_refusal, 1, 0, {}, 0, 1.0)
        values = {account: (self.versions[account], self.balances[account]) for account in accounts}
        return ReadValues("ok", None, self.cluster_of(accounts[0]), len(self.stored), values, 0, 1.0)

    async def statement_for(self, request: Request) -> Statement:
        account = request.account
        if account not in self.balances:
            raise UnknownAccountError(account, len(self.balances))
        self.statement_requests.append(request)
        lines, balance = self.lines[account], self.balances[account]
        whole = Statement(
            account, lines, [], balance - sum(line.amount for line in lines), balance, True, None
        )
        page = self.statements.pop(0) if self.statements else whole
        if isinstance(page, Exception):
            raise page
        return page


def _after(progress: Progress, flight: Flight, result: TxResult) -> Progress:
    if result.outcome == "unknown":
        return progress._replace(flights=[*progress.flights, flight])
    if result.stored is None:
        return progress
    codes = bytearray(progress.codes)
    codes[flight.rows[0]] = restored.statuses_of(flight, result.stored)[0]
    decisions = [*progress.decisions, restored.decision_of(flight, result.stored.slot)]
    return progress._replace(codes=bytes(codes), decisions=decisions)


class FakeSeals:
    """A node's part in a reset, by the real rules. Each method answers the command of its name."""

    def __init__(self, node: int) -> None:
        self.node = node
        self.standing = seals.Standing(1, votes=True)

    @property
    def incarnation(self) -> int:
        return self.standing.incarnation

    def formation(self) -> dict[str, Any]:
        topology = {"bank": "", "members": "", "shape": {}, "lease_ms": 0}
        return msgspec.to_builtins(self.standing) | topology | {"node": self.node, "ticket": "t", "lives": {}}

    def seal(self, seal: dict[str, Any], ticket: str) -> dict[str, Any]:
        held = (*self.standing.seals, msgspec.convert(seal, seals.Seal))
        self.standing = msgspec.structs.replace(self.standing, seals=held)
        return {}

    def vote(self, seal: dict[str, Any], ticket: str, ballot: int, choice: Any) -> dict[str, Any]:
        self.standing = seals.with_vote(self.standing, msgspec.convert(seal, seals.Seal), ballot, choice)
        return self.formation()

    def unseal(self, id: str, number: int) -> dict[str, Any]:
        self.standing = seals.with_withdrawal(self.standing, id, number)
        return {}

    def begin(self, id: str, hold_ms: float) -> dict[str, Any]:
        if seal := self.standing.seal(id):
            self.standing = seals.Standing(seal.number, votes=True, begun_by=id)
        return {}


SEAL_COMMANDS = ("formation", "seal", "vote", "unseal", "begin")


class FakeWorker:
    """A node process, as the site sees it through the control connection.

    Attributes:
        answers: the reply body for each command name, or a function that computes it from the arguments.
        silent: the names of the commands that get no reply.
        closed_with: the websocket close code, once the site has closed the connection.
    """

    def __init__(self, application: Any, node: int, leader: int, secret: str = "the-secret") -> None:
        self.node = node
        self.leader = leader
        self.commands: list[Command] = []
        self.answers: dict[str, Any] = {name: {} for name in ("watch", "fail", "recover", "link", "heal")}
        self.seals = FakeSeals(node)
        self.answers |= {name: getattr(self.seals, name) for name in SEAL_COMMANDS}
        self.silent: set[str] = set()
        self.closed_with: int | None = None
        headers = [(b"host", b"localhost"), (b"authorization", f"Bearer {secret}".encode())]
        self.socket = WebsocketCommunicator(application, "/ws/worker/", headers)
        self._serve_task: asyncio.Task[None] | None = None
        self.seq = 0
        self.last_cut = 0
        self.state = "up"

    @property
    def status(self) -> dict[str, Any]:
        return {
            "node": self.node,
            "cluster": 1 if self.node < 4 else 2,
            "incarnation": 1,
            "role": "leader" if self.node == self.leader else "follower",
            "established": self.node == self.leader,
            "state": self.state,
            "formed": True,
            "sealed": "".join(seal.title for seal in self.seals.standing.seals),
            "ballot": [1, self.leader],
            "leader": self.leader,
            "watermark": 7,
            "applied": 7,
            "proposed": 7,
            "checkpoint": 0,
            "lag": 0,
            "queue": 0,
            "in_flight": 0,
            "sessions": 1,
            "epoch": 0,
            "counters": {"transactions_total": 5, "elections_won": 1},
            "journal_bytes": 100,
            "uptime_s": 4.5,
            "hash": {"slot": 0, "hash": "ab"},
        }

    def set_audit_replies(
        self, balances: int, rows: list[list[Any]] | None = None, **report_fields: Any
    ) -> None:
        """Set up the replies to the audit commands. A *cut* is the snapshot that an audit examines.

        ``balances`` is the sum of all balances in the cluster. ``rows`` are what ``cut_accounts`` returns:
        ``[account, balance, version, delta, key]``. ``report_fields`` override fields of the audit report.
        """
        cluster = self.status["cluster"]
        report = {"cluster": cluster, "slot": 7, "accounts": 30, "balances": balances}
        report |= {"prepared": [], "committed": [], "leaving": [], "arrived": [], **report_fields}

        def cut(number: int) -> dict[str, Any]:
            self.last_cut = max(number, self.last_cut)
            return {}

        def audit(number: int) -> dict[str, Any]:
            cut_report = {**report, "number": number} if number == self.last_cut else None
            clusters = {"serving": [], "retired": False}
            return {"incarnation": 1, **clusters, "last": self.last_cut, "report": cut_report}

        def cut_accounts(number: int, after: int, limit: int) -> dict[str, Any]:
            page = [row for row in rows or [] if row[0] > after][:limit]
            has_more = rows and page and page[-1] != rows[-1]
            next_after = page[-1][0] if has_more else None
            return {"incarnation": 1, "accounts": page, "next": next_after, "arriving": [], "repeated": []}

        self.answers |= {"cut": cut, "audit": audit, "cut_accounts": cut_accounts}

    async def connect(self) -> None:
        connected, _ = await self.socket.connect(TIMEOUT_S)
        assert connected
        await self.send(Hello(control.PROTOCOL_VERSION, Role.OPERATOR, self.node, 1, f"node {self.node}"))
        _, [welcome] = codec.decode_frame(await self.socket.receive_from(TIMEOUT_S))
        assert isinstance(welcome, Welcome)
        self._serve_task = asyncio.create_task(self._serve())

    async def send(self, message: Any) -> None:
        await self.socket.send_to(bytes_data=codec.frame(1, [codec.encode(message)], 1))

    async def report(self, *events: dict[str, Any], dropped: int = 0) -> None:
        self.seq += 1
        await self.send(Telemetry(self.seq, self.status, list(events), dropped))

    async def _serve(self) -> None:
        while True:
            output = await self.socket.receive_output(3600)
            if output["type"] == "websocket.close":
                self.closed_with = output["code"]
                return
            _, messages = codec.decode_frame(output["bytes"])
            for command in messages:
                assert isinstance(command, Command)
                self.commands.append(command)
                if command.name not in self.silent:
                    await self._answer(command)

    async def _answer(self, command: Command) -> None:
        if command.name == "status" and "status" not in self.answers:
            await self.send(CommandReply(command.id, True, self.status))
        elif command.name in self.answers:
            body = self.answers[command.name]
            try:
                reply = CommandReply(command.id, True, body(**command.args) if callable(body) else body)
            except OperatorError as error:
                reply = CommandReply(command.id, False, {"error": str(error)})
            await self.send(reply)
        else:
            await self.send(CommandReply(command.id, False, {"error": f"unknown command {command.name}"}))

    def received(self, name: str) -> list[dict[str, Any]]:
        """The arguments of each command named ``name`` that this worker has received."""
        return [command.args for command in self.commands if command.name == name]

    async def close(self) -> None:
        if self._serve_task is not None:
            self._serve_task.cancel()
        await self.socket.disconnect(timeout=TIMEOUT_S)


async def until(condition: Callable[[], Any], what: str = "") -> None:
    """Wait until ``condition`` holds. Fail after ten seconds, with ``what`` in the message."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            while not condition():  # noqa: ASYNC110  (an arbitrary condition has no event to await)
                await asyncio.sleep(0.005)
    except TimeoutError:
        raise AssertionError(f"did not happen: {what or condition}") from None


def record_of(tx: str, outcome: str, legs: tuple[int, ...], accounts: Any = None, **fields: Any) -> Any:
    """A transaction as the site stores it."""
    from bankweb.ledger.storage.records import Record

    result = {"id": tx, "outcome": outcome, "reason": None, "kind": "intra", "clusters": [], "positions": []}
    result |= {"accounts": accounts or {}, "epoch": 0, "latency_ms": 1.5}
    return Record(legs, "rest", "local", body=json.dumps(result).encode(), **fields)


def restore_to(bank: FakeBank, workers: dict[int, FakeWorker], *ancestors: tuple[int, int, int]) -> None:
    """An ancestor is an incarnation, and the last inherited slots of the clusters 1 and 2."""
    bank.incarnation += 1
    for cluster, node in ((1, 1), (2, 4)):
        origin = Origin(True, tuple(Ancestor(each[0], each[cluster]) for each in ancestors))
        bank.origins[cluster] = origin
        workers[node].answers["origin"] = {
            "incarnation": bank.incarnation,
            "origin": msgspec.to_builtins(origin),
        }
