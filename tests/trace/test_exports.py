"""Exports traces in every format, and reads the result as the target program would.

The formats are Chrome's trace viewer, ShiViz (a viewer for logs with vector clocks), the bank's shell,
a script of REST calls, and the university course's CSV test sets.

Events use short keys, such as ``k`` for the kind and ``q`` for the order number.
:mod:`consensus.trace.events` explains them.
"""

import json
import re
import shutil
import subprocess
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any

import pytest

from consensus.course.testset.parser import parse
from consensus.trace import export_script, export_shiviz
from consensus.trace.events import TraceError
from consensus.trace.export import EXPORT_FORMATS
from consensus.trace.fold import begin
from tests.trace.make_fixtures import valid

TRACES = Path(__file__).parent.parent / "data" / "traces"


def load_trace(name: str) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """The header and the events of a sample trace."""
    lines = [json.loads(line) for line in (TRACES / f"{name}.ndjson").read_text("utf-8").splitlines()]
    return lines[0], lines[1:]


def export_text(format_name: str, trace_header: dict[str, Any], events: list[dict[str, Any]]) -> str:
    return "".join(EXPORT_FORMATS[format_name].export(trace_header, begin(trace_header), events))


@pytest.mark.parametrize("name", sorted(path.stem for path in TRACES.glob("*.ndjson")))
def test_chrome_trace_has_named_threads_nested_slices_and_connected_arrows(name: str) -> None:
    trace_header, events = load_trace(name)
    document = json.loads(export_text("chrome", trace_header, events))
    rows = document["traceEvents"]
    nodes = {node for cluster in trace_header["topology"]["clusters"] for node in cluster["nodes"]}
    thread_names = {row["args"]["name"] for row in rows if row["name"] == "thread_name"}
    assert ({"n0", "n1", "c1"} if name == "named" else {f"n{node}" for node in nodes}) <= thread_names
    slices_by_thread: dict[tuple[int, int], list[tuple[int, int]]] = defaultdict(list)
    for row in rows:
        # `ph` is the type of a row: metadata (M), slice (X), instant (i), counter (C),
        # or the start (s) or finish (f) of an arrow.
        assert row["ph"] in "MXiCsf", row
        if row["ph"] == "X":
            assert row["dur"] > 0
            slices_by_thread[row["pid"], row["tid"]].append((row["ts"], row["ts"] + row["dur"]))
    for slices in slices_by_thread.values():
        enclosing_slice_ends: list[int] = []
        for start, end in sorted(slices, key=lambda span: (span[0], -span[1])):
            while enclosing_slice_ends and enclosing_slice_ends[-1] <= start:
                enclosing_slice_ends.pop()
            # A slice must end within the enclosing slice, unless it lasts only one microsecond.
            assert not enclosing_slice_ends or end <= enclosing_slice_ends[-1] or end - start == 1, (
                "slices of a thread overlap"
            )
            enclosing_slice_ends.append(end)
    arrow_starts, arrow_ends = ({row["id"] for row in rows if row["ph"] == phase} for phase in "sf")
    received_count = sum(event["k"] == "msg.recv" for event in events)
    # At most one arrow per received message lacks its start. If there are messages, some arrow is complete.
    assert len(arrow_ends - arrow_starts) <= received_count and (
        not received_count or arrow_starts & arrow_ends
    )


def test_chrome_trace_shows_leaders_slots_and_transactions() -> None:
    trace_header, events = load_trace("failover")
    rows = json.loads(export_text("chrome", trace_header, events))["traceEvents"]
    count_by_slice_name = Counter(row["name"] for row in rows if row["ph"] == "X")
    assert count_by_slice_name["leads, ballot (1,1)"] == 1 and any(
        name.startswith("leads, ballot (2") for name in count_by_slice_name
    )
    assert sum(name.startswith("slot ") for name in count_by_slice_name) > 0
    replies = [event for event in events if event["k"] == "tx.reply"]
    assert sum(row.get("cat") == "tx" for row in rows if row["ph"] == "X") == len(replies) > 0
    assert all(row["ts"] >= 0 for row in rows if "ts" in row)


def message_event(kind: str, sender: int, receiver: int, ts: int, q: int) -> dict[str, Any]:
    fields = {"n": sender, "to": receiver, "mid": f"m{sender}{receiver}", "m": "accept", "bytes": 9}
    return valid({"k": kind, "ts": ts, "q": q, **fields})


def upload_to_shiviz(text: str) -> list[re.Match[str]]:
    """The entries of an upload, whose first two lines ShiViz takes as its patterns."""
    entry_pattern, execution_delimiter, log = text.split("\n", 2)
    assert not execution_delimiter
    entries = list(re.finditer(f"^{entry_pattern.replace('(?<', '(?P<')}$", log, re.MULTILINE))
    assert "".join(f"{entry[0]}\n" for entry in entries) == log
    return entries


def test_shiviz_vector_clocks_follow_messages_despite_clock_skew() -> None:
    trace_header, _ = load_trace("failover")
    applied = {"k": "paxos.applied", "n": 2, "s": 1}
    events = [
        # The clock of node 2 is behind, so it appears to receive the message before node 1 sends it.
        message_event("msg.recv", 1, 2, 1_000, 1),
        {**applied, "ts": 1_001, "q": 2},
        message_event("msg.send", 1, 2, 1_500, 3),
        {"k": "agg", "ts": 1_600, "q": 4, "window": 100},
        message_event("msg.recv", 3, 1, 1_700, 5),
    ]
    text = export_text("shiviz", trace_header, events)
    entries = upload_to_shiviz(text)
    clocks = [(match["host"], json.loads(match["clock"])) for match in entries]
    assert clocks == [
        ("n1", {"n1": 1}),
        ("n2", {"n1": 1, "n2": 1}),
        ("n2", {"n1": 1, "n2": 2}),
        ("n1", {"n1": 2}),
    ]


@pytest.mark.parametrize("name", sorted(path.stem for path in TRACES.glob("*.ndjson")))
def test_each_shiviz_host_counts_its_own_events(name: str) -> None:
    trace_header, events = load_trace(name)
    text = export_text("shiviz", trace_header, events[:3_000])
    event_count_by_host: Counter[str] = Counter()
    for match in upload_to_shiviz(text):
        event_count_by_host[match["host"]] += 1
        assert json.loads(match["clock"])[match["host"]] == event_count_by_host[match["host"]]
    assert event_count_by_host


def test_shiviz_export_rejects_too_many_events(monkeypatch: pytest.MonkeyPatch) -> None:
    trace_header, events = load_trace("failover")
    monkeypatch.setattr(export_shiviz, "EVENTS_MAX", 5)
    with pytest.raises(TraceError, match="narrow it down"):
        export_text("shiviz", trace_header, events)


def user_session() -> list[dict[str, Any]]:
    """The events of a user's session, mixed with one transfer of background traffic.

    The user sends a transfer twice, gives commands to nodes and links, resets the bank, and sends another
    transfer. One of the commands fails.
    """

    def submit(tx: str, ts: int, amount: int) -> dict[str, Any]:
        return {"k": "tx.submit", "tx": tx, "ts": ts, "n": 1, "from": 21, "to": 700, "amt": amount}

    def operator_command(cmd: str, ts: int, result: str = "ok", **args: Any) -> dict[str, Any]:
        return {"k": "ctl", "actor": "ann", "cmd": cmd, "ts": ts, "args": args, "result": result}

    # A transaction id starts with the session id in hex: "keep" for users, "ambi" for background traffic.
    user_prefix, background_prefix = "6b656570", "616d6269"
    link = {"source": 1, "target": 2, "cut": True, "delay_ms": 0, "loss": 0}
    events = [
        submit(f"{user_prefix}-1", 1_000_000, 5),
        submit(f"{user_prefix}-1", 1_100_000, 5),
        submit(f"{background_prefix}-9", 1_200_000, 1),
        operator_command("kill", 1_500_000, node=2),
        operator_command("fail", 1_600_000, "node 3 did not answer", node=3),
        operator_command("link", 1_700_000, links=[link, {"source": 2, "target": 3, "loss": 0.5}]),
        operator_command("heal", 2_000_000),
        operator_command("reset", 2_500_000, incarnation=2),
        operator_command("fail", 2_600_000, node=3),
        submit(f"{user_prefix}-2", 3_000_000, 2),
    ]
    return [valid({**event, "q": q}) for q, event in enumerate(events, 1)]


def test_session_exports_as_a_valid_test_set() -> None:
    trace_header, _ = load_trace("failover")
    text = export_text("testset", trace_header, user_session())
    first_set, second_set = parse(text.encode())
    assert [command.text for command in first_set.commands] == ["(21, 700, 5)", "F(n2)", "R(n2)"]
    assert [command.text for command in second_set.commands] == ["F(n3)", "(21, 700, 2)"]
    assert first_set.live == second_set.live == tuple(range(1, 10))


def test_session_exports_as_bank_shell_commands() -> None:
    trace_header, _ = load_trace("failover")
    lines = export_text("shell", trace_header, user_session()).splitlines()
    commands = [line.split("#")[0].strip() for line in lines]
    assert [line for line in commands if line] == [
        "flush",
        "send 21 700 5",
        "flush",
        "fail 3",
        "send 21 700 2",
    ]
    assert any(line.startswith("# over REST only: nodes/2/kill/") for line in lines)


def test_session_exports_as_a_runnable_script_of_rest_calls(tmp_path: Path) -> None:
    trace_header, _ = load_trace("failover")
    text = export_text("rest", trace_header, user_session())
    fake_curl = tmp_path / "curl"
    fake_curl.write_text('#!/bin/sh\nfor word; do printf "%s|" "$word"; done\n', encoding="utf-8")
    fake_curl.chmod(0o755)
    shell = shutil.which("sh")
    assert shell is not None
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "SITE": "http://bank", "TOKEN": "t", "PACE": "0"}
    result = subprocess.run(
        [shell], input=text, env=environment, capture_output=True, text=True, check=True, timeout=30
    )
    calls = [line.split("|") for line in result.stdout.splitlines()]
    url_index, body_index = 3, 9  # positions among the arguments of curl
    assert [call[url_index].removeprefix("http://bank/api/") for call in calls] == [
        "transactions/",
        "nodes/2/kill/",
        "links/",
        "links/",
        "faults/heal/",
        "reset/",
        "nodes/3/fail/",
        "transactions/",
    ]
    assert json.loads(calls[0][body_index]) == {"sender": 21, "receiver": 700, "amount": 5}
    assert json.loads(calls[2][body_index]) == {"from": 1, "to": 2, "cut": True, "delay_ms": 0, "loss": 0}
    assert json.loads(calls[3][body_index]) == {"from": 2, "to": 3, "loss": 0.5}, (
        "omitted link settings stay omitted"
    )
    assert "wait_for 0.500" in text


def test_transaction_with_three_legs_is_exported_whole_or_named_as_left_out() -> None:
    trace_header, _ = load_trace("failover")
    transfer = {**user_session()[0], "legs": [700, 5, 21, -5]}
    summary = {"tx": "6b656570-7", "from": 81, "to": 4081, "amt": 3}
    split = {**transfer, **summary, "legs": [81, -3, 4081, 2, 7081, 1]}
    rest = export_text("rest", trace_header, [transfer, split])
    assert '{"legs": [[81, -3], [4081, 2], [7081, 1]]}' in rest and rest.count("sender") == 1
    shell = export_text("shell", trace_header, [transfer, split])
    assert shell.count("\nsend ") == 1 and "81:-3 4081:+2 7081:+1" in shell
    testset = export_text("testset", trace_header, [split, transfer])
    assert [command.text for command in parse(testset.encode())[0].commands] == ["(21, 700, 5)"]
    assert "81:-3 4081:+2 7081:+1" in testset
    with pytest.raises(TraceError, match="as rest"):
        export_text("testset", trace_header, [split])
    with pytest.raises(TraceError, match="legs"):
        export_text("shell", trace_header, [{**split, "legs": [81, "\nflush"]}])


def test_script_exports_reject_a_trace_without_user_actions() -> None:
    trace_header, _ = load_trace("failover")
    for format_name in ("shell", "rest", "testset"):
        with pytest.raises(TraceError, match="nothing to copy"):
            export_text(format_name, trace_header, user_session()[2:3])  # only the background transfer
    assert list(export_script.acts(user_session()[4:5])) == []  # only the command that failed


def test_link_fault_of_a_new_kind_is_not_exported_as_a_heal() -> None:
    trace_header, _ = load_trace("failover")
    link = next(event for event in user_session() if event.get("cmd") == "link")
    event = {**link, "args": {"links": [{"source": 1, "target": 2, "jitter_ms": 40}]}}
    assert '{"from": 1, "to": 2, "jitter_ms": 40}' in export_text("rest", trace_header, [event])
