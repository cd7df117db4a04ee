"""The bank shell: its commands, its output, and its backends for a local bank and for a site's REST API."""

import io
import socket
import subprocess
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from prompt_toolkit.completion import CompleteEvent
from prompt_toolkit.document import Document
from rich.console import Console

from consensus.cli.shell.backend import (
    BackendError,
    Balance,
    ClusterViews,
    LogEntry,
    NodeAccounts,
    Replica,
    Summary,
    Transfer,
)
from consensus.cli.shell.commands import COMMANDS, Shell
from consensus.cli.shell.local import LocalBackend, log_entry
from consensus.cli.shell.prompt import ShellCompleter, run_piped_commands, toolbar
from consensus.cli.shell.rest import SiteBackend
from consensus.client import Gap, Line, Statement
from consensus.course.testset.parser import parse
from consensus.course.testset.report import CommandResult, SetReport
from consensus.protocol.messages.client import Level
from consensus.protocol.topology_file import generate
from consensus.redistribution.reshard import Reshard
from tests.client.fake_site import FakeSite

PROJECT = Path(__file__).resolve().parents[2]
TEST_SETS_CSV = PROJECT / "testcases" / "course-testcases.csv"


class FakeBackend:
    """Returns canned results, and records calls in ``calls``."""

    title = "fake"

    def __init__(self) -> None:
        self.calls: list[tuple[Any, ...]] = []
        self.reshard_result = Reshard("refused", "", 0.0, 0.0, 0, [])
        self.outcome = "committed"
        self.set_bank_name: str | None = None  # the separate bank on which a test set ran, if any

    async def transfer(self, sender: int, receiver: int, amount: int) -> Transfer:
        self.calls.append(("send", sender, receiver, amount))
        if sender == receiver:
            raise BackendError("not to oneself")
        accounts = {str(sender): {"version": 1, "balance": 9}, str(receiver): {"version": 1, "balance": 11}}
        position = {"cluster": 1, "ballot": [2, 3], "slot": 7, "index": 0}
        reason = None if self.outcome == "committed" else "why"
        return Transfer("id-1", self.outcome, reason, [position], accounts, 2.5)

    async def balance(self, account: int, level: Level = Level.LINEARIZABLE, bound_ms: int = 0) -> Balance:
        self.calls.append(("balance", account, level, bound_ms))
        return Balance(account, 10, 0, 3, 1.0)

    async def statement(self, account: int, limit: int) -> Statement:
        self.calls.append(("statement", account, limit))
        line = Line("id-1", datetime(2027, 1, 2, tzinfo=UTC), -3, 2, 5, 4)
        return Statement(account, [line], [Gap("lost", 1, 3, 4, False, "it is [gone]")], 6, 4, False, "next")

    async def summary(self, first: int, last: int) -> Summary:
        self.calls.append(("summary", first, last))
        return Summary(0, None, None, 0) if first > 60 else Summary(3, 9, 11, 30)

    async def printed(self, function: str, argument: str) -> str | None:
        return self.set_bank_name and f"{self.set_bank_name}: {function} {argument}"

    async def replicas(self, account: int) -> list[Replica]:
        return [Replica(1, "up", 8, 1), Replica(2, "failed", 10, 0), Replica(3, "down", None, None)]

    async def database(self) -> list[NodeAccounts]:
        return [NodeAccounts(1, 4, [(5, 9, 1), (6, 11, 1)], True), NodeAccounts(2, 0, [], False)]

    async def views(self) -> list[ClusterViews]:
        view = {"ballot": [2, 3], "leader": 3, "slot": 8, "watermark": 7, "checkpoint": 0, "slots": [{}, {}]}
        node = {"node": 3, "role": "leader", "state": "up", "ballot": [2, 3], "next_slot": 9}
        return [ClusterViews(1, 3, [view], [node]), ClusterViews(2, 0, [], [])]

    async def log(self, node: int, limit: int) -> list[LogEntry]:
        self.calls.append(("log", node, limit))
        return [LogEntry(1, (1, 1), "applied", "2 transactions [x]")]

    async def reshard(self, transactions: Any = None) -> Reshard:
        self.calls.append(("reshard", transactions))
        return self.reshard_result

    async def performance(self) -> list[dict[str, Any]]:
        return [{"cluster": 1, "leader": 3, "latency_ms": {"p50": None, "p99": 4.5}}]

    async def fail(self, node: int) -> None:
        self.calls.append(("fail", node))

    async def recover(self, node: int) -> None:
        self.calls.append(("recover", node))

    async def flush(self) -> None:
        self.calls.append(("flush",))

    async def run_set(self, test_set: Any) -> SetReport:
        self.calls.append(("set", test_set.number))
        performance = {"throughput_tps": 0.0, "latency_ms": {"mean": None, "p50": None, "p99": None}}
        outcomes = (("committed", None), ("aborted", None), ("unknown", "committed"), ("unknown", "aborted"))
        rows = [
            CommandResult("", "linearizable", "transfer", outcome, resolved, accounts=(number, 4_001))
            for number, (outcome, resolved) in enumerate(outcomes, 1)
        ]
        rows.append(CommandResult("", "linearizable", "read", "ok", accounts=(9,)))
        return SetReport(test_set.number, [1], rows, {"1": {"1": 9}}, [], performance, [])


class Session:
    """A shell on a fake backend. ``type`` runs a command line and returns its output."""

    def __init__(self) -> None:
        self.backend = FakeBackend()
        self.output = io.StringIO()
        self.shell = Shell(self.backend, Console(file=self.output, width=200, highlight=False))

    async def type(self, line: str, *, fails: bool = False) -> str:
        self.output.truncate(0)
        self.output.seek(0)
        assert await self.shell.execute(line) is not fails, self.output.getvalue()
        return self.output.getvalue()


@pytest.fixture
def session() -> Session:
    return Session()


async def test_send_prints_outcome_log_position_and_balances(session: Session) -> None:
    output = await session.type("send 1 2 3")
    assert session.backend.calls == [("send", 1, 2, 3)]
    assert "committed · c1 slot 7 ballot (2,3) · 1: 9, 2: 11 · 2.5 ms" in output
    session.backend.outcome = "unknown"
    assert "id id-1" in await session.type("SEND 1 2 3")


@pytest.mark.parametrize(
    ("call", "command"),
    [
        ("PrintBalance(5)", "printbalance 5"),
        ("PrintBalance (1..60); # all", "printbalance 1..60"),
        ("PrintDB()", "printdb"),
        ("GetPerformance", "performance"),
        ("GetPerformance()", "performance"),
    ],
)
async def test_commands_may_be_typed_as_in_the_assignment(call: str, command: str) -> None:
    assert await Session().type(call) == await Session().type(command)


async def test_balance_printbalance_and_printdb(session: Session) -> None:
    assert "5: 10 (version 0, slot 3, 1.0 ms)" in await session.type("balance 5")
    for level, level_and_bound in (
        ("", (Level.LINEARIZABLE, 0)), ("EVENTUAL", (Level.EVENTUAL, 0)), ("ryw", (Level.RYW, 0)),
        ("bounded", (Level.BOUNDED, 1_000)), ("bounded:40", (Level.BOUNDED, 40)), ("lease", (Level.LEASE, 0)),
    ):  # fmt: skip
        await session.type(f"balance 5 {level}")
        assert session.backend.calls[-1] == ("balance", 5, *level_and_bound)
    for invalid_level in ("strong", "ryw:5", "bounded:0", "bounded:60001"):
        await session.type(f"balance 5 {invalid_level}", fails=True)
    session.backend.calls.clear()
    output = await session.type("printbalance 5")
    assert "PrintBalance(5) → n1 : 8, n2 : 10, n3 : –; n2 is failed, n3 is down" in output
    output = await session.type("printbalance 1..60")
    assert "PrintBalance(1..60) → min 9, max 11, total 30, count 3" in output
    assert session.backend.calls == [("summary", 1, 60)]
    assert "there are no accounts 61..70" in await session.type("printbalance 61..70", fails=True)
    assert "A must be 1 or more" in await session.type("printbalance 9..1", fails=True)
    assert "B: must be a whole number" in await session.type("printbalance 9..x", fails=True)
    assert "n1 at slot 4: 5=9 (v1), 6=11 (v1), …" in await session.type("printdb")


async def test_statement_prints_lines_gaps_and_balances(session: Session) -> None:
    _, *rows = (" ".join(row.split()) for row in (await session.type("statement 1 7")).splitlines())
    assert rows == [
        "2027-01-02 00:00:00 5 -3 2 4",
        "gap +1, versions 3 to 4: it is [gone]",
        "opening balance 6, closing balance 4; not complete; there are older lines",
    ]
    assert session.backend.calls == [("statement", 1, 7)]


async def test_statement_says_when_gaps_lie_and_which_time_a_balance_is_from(session: Session) -> None:
    async def statement(account: int, limit: int) -> Statement:
        line, gap = Line("id-1", days[2], -3, 2, 5, 4, legs=3), Gap("lost", 1, 1, 4, True, "Gone.", *days[:2])
        return Statement(account, [line], [gap], 7, 4, False, None, days[0], False, days[1])

    days = [datetime(2027, 1, day, tzinfo=UTC) for day in (1, 2, 3)]
    session.backend.statement = statement
    output = await session.type("statement 1")
    for words in ("(3 legs)", "after 2027-01-01T", "7 is from 2027-01-02T", "begins at 2027-01-01T"):
        assert words in output


async def test_printview_and_printlog(session: Session) -> None:
    output = await session.type("printview")
    assert "NEW-VIEW c1 ballot (2,3) leader n3 slot 8: 2 slots proposed again above 7" in output
    assert "c2 without a leader" in output
    assert "2 transactions [x]" in await session.type("printlog")
    assert "2 transactions" in await session.type("printlog n2 5")
    assert session.backend.calls == [("log", 3, 10), ("log", 2, 5)]


async def test_fail_recover_and_flush_reach_the_backend(session: Session) -> None:
    for line in ("fail 3", "recover n3", "flush"):
        await session.type(line)
    assert session.backend.calls == [("fail", 3), ("recover", 3), ("flush",)]


async def test_performance_shows_shell_and_cluster_latencies(session: Session) -> None:
    assert "no answers to transfers yet" in await session.type("performance")
    await session.type("send 1 2 3")
    output = await session.type("performance")
    assert "1 transfers, mean 2.50 ms" in output
    assert "c1: leader 3, latency_ms (p50 –, p99 4.50)" in output


async def test_load_next_and_skip_step_through_test_sets(session: Session) -> None:
    assert "load FILE first" in await session.type("next", fails=True)
    assert "11 sets" in await session.type(f"load '{TEST_SETS_CSV}'")
    assert "PrintBalance(1) → n1 : 9" in await session.type("next")
    assert "set 2 skipped" in await session.type("skip")
    assert "8 sets left" in await session.type("next")
    assert [call for call in session.backend.calls if call[0] == "set"] == [("set", 1), ("set", 3)]
    for _ in range(8):
        await session.type("skip")
    assert "last set" in await session.type("skip", fails=True)
    assert "No such file" in await session.type("load /nowhere", fails=True)


@pytest.mark.parametrize(
    ("line", "error_text"),
    [
        ("transfer 1 2 3", "no such command"),
        ("send 1 2", "usage: send S R AMT"),
        ("send 1 2 3 4 5", "usage: send S R AMT"),
        ("send 1 2 x", "AMT: must be a whole number"),
        ("send 1 2 1.5", "AMT: must be a whole number"),
        (f"send 1 2 {'9' * 19}", "at most 18 digits"),
        ("send 1 1 1", "not to oneself"),
        ("fail x", "N: must be a whole number"),
        ("printlog 1 0", "LINES: must be 1 to 500"),
        ("help me", "no such command"),
        ("send '1 2", "No closing quotation"),
    ],
)
async def test_invalid_command_prints_an_error(session: Session, line: str, error_text: str) -> None:
    assert error_text in await session.type(line, fails=True)
    # Only "send 1 1 1" reaches the backend, which rejects it.
    assert session.backend.calls == ([("send", 1, 1, 1)] if line == "send 1 1 1" else [])


async def test_printreshard_lists_moves_or_the_reason_for_none(session: Session) -> None:
    session.backend.reshard_result = Reshard("done", "", 66.5, 7.0, 3, [(2007, 1, 2), (9, 3, 1)])
    output = await session.type("printreshard")
    assert "2 of 3 accounts moved" in output and "66.5 % before, 7.0 % predicted" in output
    assert "(2007, c1, c2)\n(9, c3, c1)" in output
    session.backend.reshard_result = Reshard("refused", "no structure: …", 66.0, 66.0, 0, [])
    assert "nothing moved: no structure" in await session.type("printreshard")


async def test_printreshard_after_a_set_uses_its_committed_transfers(session: Session) -> None:
    await session.type(f"load {TEST_SETS_CSV}")
    await session.type("next")
    assert "2 transfers of set 1" in await session.type("printreshard")
    await session.type("flush")
    await session.type("printreshard")
    reshard_inputs = [call[1] for call in session.backend.calls if call[0] == "reshard"]
    assert reshard_inputs == [[(1, 4_001), (3, 4_001)], None]


async def test_help_names_every_command(session: Session) -> None:
    output = await session.type("help")
    assert all(name in output for name in COMMANDS)
    assert "send S R AMT" in await session.type("help send")


async def test_comments_and_empty_lines_are_ignored(session: Session) -> None:
    assert await session.type("") == await session.type("# send 1 2 3") == ""


async def test_piped_input_continues_after_an_error_and_exits_with_1(session: Session) -> None:
    assert await run_piped_commands(session.shell, io.StringIO("send 1 2 3\nnonsense\nfail 2\n")) == 1
    assert session.backend.calls == [("send", 1, 2, 3), ("fail", 2)]
    assert await run_piped_commands(session.shell, io.StringIO("fail 1\nquit\nfail 2\n")) == 0
    assert session.backend.calls[-1] == ("fail", 1)


def test_tab_completion_and_toolbar_hints() -> None:
    def complete(text: str) -> list[str]:
        completions = ShellCompleter().get_completions(Document(text, len(text)), CompleteEvent())
        return [completion.text for completion in completions]

    assert complete("pri") == ["printbalance", "printdb", "printview", "printlog", "printreshard"]
    assert complete("help rec") == ["recover"]
    assert complete("send ") == []
    assert complete(f"load {PROJECT}/testcases/course") == ["-testcases.csv"]
    assert toolbar("send 1 ").startswith("send S R AMT")
    assert "help" in toolbar("unheard-of")


def test_log_entry_is_summarized_as_text() -> None:
    body = {"slot": 3, "ballot": [1, 1], "state": "chosen", "entries": []}
    assert log_entry(body).summary == "no-op"
    body["entries"] = [{"kind": "Transact", "session": "ab" * 16, "items": [{"legs": [1, -1, 2, 1]}]}]
    assert log_entry(body).summary == "1 transactions of session abababab…, first [1, -1, 2, 1]"


async def test_site_backend_posts_transfer_with_token_and_idempotency_key(site: FakeSite) -> None:
    body = {
        "id": f"{'ab' * 16}-1", "outcome": "aborted", "reason": "insufficient_funds", "positions": [],
        "accounts": {}, "latency_ms": 1.5, "clusters": [1], "epoch": 0, "retry": "no",
    }  # fmt: skip
    cluster = {"id": 1, "first_account": 1, "last_account": 9, "nodes": [{"id": 1, "host": "h", "port": 1}]}
    site.answers["/api/clusters/"] = (200, {"results": [cluster], "scope": "0a0a0a0a"})
    site.answers["/api/transactions/"] = (200, body)
    result = await SiteBackend(site.url, "tok").transfer(1, 2, 3)
    assert (result.outcome, result.reason) == ("aborted", "insufficient_funds")
    method, _, request_body, headers = site.received_requests[-1]
    assert (method, request_body["legs"]) == ("POST", [[1, -3], [2, 3]])
    assert headers["Authorization"] == "Token tok"
    assert headers["Idempotency-Key"]


async def test_site_backend_sends_the_consistency_level(site: FakeSite) -> None:
    backend = SiteBackend(site.url, "")
    account = {"balance": 9, "version": 4, "position": {"slot": 7}, "latency_ms": 1.0}
    for query in ("", "?consistency=bounded&max_age_ms=40", "?consistency=ryw"):
        site.answers[f"/api/accounts/5/{query}"] = (200, account)
    assert await backend.balance(5) == Balance(5, 9, 4, 7, 1.0)
    await backend.balance(5, Level.BOUNDED, 40)
    await backend.balance(5, Level.RYW)
    *_, headers = site.received_requests[-1]
    assert headers["Session-Position"] == "5=4"  # account 5 was last seen at version 4


async def test_site_backend_lists_accounts_and_log_entries(site: FakeSite) -> None:
    site.answers["/api/nodes/"] = (200, {"results": [{"id": 1}, {"id": 2}], "next": None})
    accounts = [{"id": 5, "balance": 9, "version": 1, "epoch": 0}]
    site.answers["/api/nodes/1/db/?limit=1000"] = (200, {"applied": 4, "results": accounts, "next": None})
    assert await SiteBackend(site.url, "").database() == [NodeAccounts(1, 4, [(5, 9, 1)], False)]
    site.answers["/api/nodes/1/"] = (200, {"slots": {"applied": 30}})
    entry = {"slot": 21, "ballot": [1, 1], "state": "applied", "entries": []}
    site.answers["/api/nodes/1/log/?after=20&limit=10"] = (200, {"results": [entry], "next": None})
    assert await SiteBackend(site.url, "").log(1, 10) == [LogEntry(21, (1, 1), "applied", "no-op")]


async def test_site_backend_turns_http_errors_into_backend_errors(site: FakeSite) -> None:
    site.answers["/api/nodes/1/fail/"] = (409, {"detail": "an experiment is running", "status": 409})
    with pytest.raises(BackendError, match="an experiment is running"):
        await SiteBackend(site.url, "").fail(1)
    site.answers["/api/accounts/1/"] = (401, {"detail": "not signed in"})
    with pytest.raises(BackendError, match="PAXOS_BANK_TOKEN"):
        await SiteBackend(site.url, "").balance(1)
    site.answers["/api/reset/"] = (502, b"<html>")
    with pytest.raises(BackendError, match="502"):
        await SiteBackend(site.url, "").flush()


async def test_site_backend_runs_a_set_and_prints_from_the_bank_of_that_set(site: FakeSite) -> None:
    third_set = next(test_set for test_set in parse(TEST_SETS_CSV.read_bytes()) if test_set.number == 3)
    clusters = [{"nodes": [{}, {}, {}], "last_account": last} for last in (3000, 6000, 9000)]
    site.answers["/api/clusters/"] = (200, {"results": clusters, "next": None})
    site.answers["/api/testsets/"] = (200, {"id": 4})
    site.answers["/api/testsets/4/next/"] = (200, {"state": "starting"})
    rows = [{"command": "(1, 2, 3)", "level": "linearizable", "kind": "transfer", "outcome": "committed"}]
    report = {
        "set": 3, "live": [1], "commands": rows, "balances": {"1": {"1": 7}}, "views": [], "notes": [],
        "performance": {"throughput_tps": 1.0, "latency_ms": {"mean": 1.0, "p50": 1.0, "p99": 1.0}},
    }  # fmt: skip
    site.answers["/api/testsets/4/"] = (200, {"state": "ready", "sets": [report]})
    backend = SiteBackend(site.url, "")
    assert await backend.printed("printdb", "") is None, "before any set, the shell prints the live bank"
    set_report = await backend.run_set(third_set)
    first_outcome = set_report.commands[0].outcome
    assert (set_report.set, first_outcome, set_report.balances) == (3, "committed", {"1": {"1": 7}})
    upload = next(
        body for verb, path, body, _ in site.received_requests if (verb, path) == ("POST", "/api/testsets/")
    )
    assert (upload["clusters"], upload["nodes"], upload["accounts"]) == (3, 3, 9_000)
    [uploaded_set] = parse(upload["content"].encode())
    assert (uploaded_set.number, uploaded_set.live) == (third_set.number, third_set.live)
    assert [cmd.text for cmd in uploaded_set.commands] == [cmd.text for cmd in third_set.commands]
    path = "/api/testsets/4/print/?function=printbalance&argument=1..9"
    site.answers[path] = (200, {"text": "PrintBalance(1..9)"})
    assert await backend.printed("printbalance", "1..9") == "PrintBalance(1..9)"
    site.answers["/api/testsets/4/reshard/"] = (200, {"state": "resharding"})
    site.answers["/api/testsets/4/"] = (200, {"state": "ready", "resharded": "(4001, c2, c1)"})
    assert await backend.printed("printreshard", "") == "(4001, c2, c1)"
    site.answers["/api/testsets/4/"] = (200, {"state": "failed", "error": "no ports", "sets": []})
    with pytest.raises(BackendError, match="set 3 failed: no ports"):
        await backend.run_set(third_set)
    site.answers["/api/reset/"] = (200, {})
    await backend.flush()
    assert await backend.printed("printdb", "") is None


async def test_print_functions_show_the_bank_of_the_last_set(session: Session) -> None:
    session.backend.set_bank_name = "private"
    assert "private: printbalance 1..9" in await session.type("printbalance 1..9")
    assert session.backend.calls == []


async def test_site_backend_reports_unreachable_site_and_invalid_url() -> None:
    with socket.socket() as bound_socket:
        bound_socket.bind(("127.0.0.1", 0))  # it does not listen, so it refuses connections
        with pytest.raises(BackendError, match="cannot be reached"):
            await SiteBackend(f"http://127.0.0.1:{bound_socket.getsockname()[1]}", "").flush()
    for invalid_url in ("localhost:8000", "ftp://x", "http://"):
        with pytest.raises(BackendError, match="expects http"):
            SiteBackend(invalid_url, "")


async def test_flush_of_a_live_bank_names_the_export(site: FakeSite, capsys) -> None:
    site.answers["/api/reset/"] = (200, {})
    await SiteBackend(site.url, "").flush()
    assert "history FILE" in capsys.readouterr().err


async def test_site_backend_takes_the_token_from_the_url(site: FakeSite) -> None:
    site.answers["/api/reset/"] = (200, {})
    await SiteBackend(f"{site.url}/?token=abc", "").flush()
    *_, headers = site.received_requests[0]
    assert headers["Authorization"] == "Token abc"


@pytest.mark.process
def test_bankshell_runs_piped_commands_on_a_real_bank() -> None:
    lines = [
        "send 1 2 3", "balance 2", "printbalance 2", "send 1 2 100", "fail 1", "send 1 2 1", "printview",
        "recover 1", "printbalance 1..10", "printdb", "printlog 2 3", "performance",
        "send 1 3001 1", "statement 2", "flush", "balance 2",
    ]  # fmt: skip
    process = subprocess.run(
        [sys.executable, "manage.py", "bankshell", "--nodes", "3"],
        cwd=PROJECT, input="\n".join(lines) + "\n", capture_output=True, text=True, timeout=90, check=False,
    )  # fmt: skip
    output = process.stdout
    assert process.returncode == 0, output + process.stderr
    assert output.count("committed") == 3, output
    assert "2: 13 (version 1" in output
    assert "PrintBalance(2) → n1 : 13, n2 : 13, n3 : 13" in output
    assert "PrintBalance(1..10) → min 6, max 14, total 100, count 10" in output
    assert "aborted · insufficient_funds" in output
    assert "NEW-VIEW c1 ballot (2," in output
    assert "n2 at slot" in output
    assert "opening balance 10, closing balance 14; complete" in output
    assert "2: 10 (version 0" in output


@pytest.mark.parametrize(("reason", "position"), [("version_unknown", "5=0"), ("no_majority", "5=4")])
async def test_site_backend_forgets_a_seen_version_only_on_version_unknown(
    site: FakeSite, reason: str, position: str
) -> None:
    backend, path = SiteBackend(site.url, ""), "/api/accounts/5/?consistency=ryw"
    site.answers[path] = (200, {"balance": 9, "version": 4, "position": {"slot": 7}, "latency_ms": 1.0})
    await backend.balance(5, Level.RYW)
    site.answers[path] = (409, {"detail": "not read", "reason": reason})
    for _ in range(2):
        with pytest.raises(BackendError, match="not read"):
            await backend.balance(5, Level.RYW)
    *_, headers = site.received_requests[-1]
    assert headers["Session-Position"] == position


async def test_site_backend_requests_the_newest_slots_of_a_long_log(site: FakeSite) -> None:
    site.answers["/api/nodes/1/"] = (200, {"slots": {"applied": 3_000}})
    site.answers["/api/nodes/1/log/?after=2500&limit=500"] = (200, {"results": [], "next": None})
    assert await SiteBackend(site.url, "").log(1, 2_000) == []


async def test_local_backend_requests_the_newest_slots_of_a_long_log() -> None:
    admin = AsyncMock()
    admin.call.side_effect = [{"applied": 3_000}, {"entries": []}]
    topology = generate(clusters=1, nodes=3, accounts=10)
    await LocalBackend(topology, AsyncMock(), admin, "", 1.0).log(1, 2_000)
    admin.call.assert_awaited_with(1, "log", after=2_500, limit=500)


async def test_site_backend_database_skips_only_unreachable_nodes(site: FakeSite) -> None:
    site.answers["/api/nodes/"] = (200, {"results": [{"id": 1}], "next": None})
    site.answers["/api/nodes/1/db/?limit=1000"] = (503, {"detail": "node 1 is not connected"})
    assert await SiteBackend(site.url, "").database() == []
    site.answers["/api/nodes/1/db/?limit=1000"] = (500, {"detail": "the site failed"})
    with pytest.raises(BackendError, match="the site failed"):
        await SiteBackend(site.url, "").database()
