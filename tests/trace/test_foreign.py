"""Uploaded recordings are untrusted: their content is either rejected or treated as plain text.

Events use short keys, such as ``k`` for the kind and ``q`` for the order number.
:mod:`consensus.trace.events` explains them.

To *fold* events is to apply them, in order, to the state that the pages show.
A *keyframe* is a stored snapshot of that state.
"""

import copy
import io
import json
import random
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from consensus.course.testset.parser import parse
from consensus.trace import checking, transactions
from consensus.trace.checking import validate_recording
from consensus.trace.events import KINDS, TraceError
from consensus.trace.export import EXPORT_FORMATS
from consensus.trace.fold import begin, fold
from consensus.trace.narrate import LEVELS, narrate
from tests.trace.test_exports import TRACES, export_text, load_trace, user_session

INJECTIONS = (
    "1;touch evil;#",
    "$(touch evil)",
    "`touch evil`",
    "'\ntouch evil\n#",
    "\"'\rtouch evil\r",
    '1)\n=HYPERLINK("http://127.0.0.1:1/"&A1,"click")\n#',
    "=1+1",
)


def upload(
    trace_header: dict[str, Any], events: list[dict[str, Any]]
) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Validate a recording as the site does on upload. Return its header and its other lines."""
    lines = "\n".join(json.dumps(value) for value in (trace_header, *events))
    accepted_header, *accepted_lines = validate_recording(io.BytesIO(lines.encode()))
    return accepted_header, accepted_lines


def leaf_paths(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """For every scalar in a JSON document, yield the keys and indexes that lead to it."""
    if isinstance(value, dict | list):
        for key, part in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaf_paths(part, (*path, key))
    else:
        yield path


def with_value(document: Any, path: tuple[Any, ...], value: Any) -> Any:
    """A copy of ``document`` that has ``value`` at ``path``."""
    document_copy = copy.deepcopy(document)
    container = document_copy
    for key in path[:-1]:
        container = container[key]
    container[path[-1]] = value
    return document_copy


def programs_run_by(script: str, folder: Path) -> set[str]:
    """Run ``script`` in a shell whose only external programs are stubs. Return the stubs that ran."""
    log_path = folder / "ran"
    for name in ("curl", "touch", "sleep"):
        (folder / name).write_text(f'#!/bin/sh\necho {name} >> "{log_path}"\n', encoding="utf-8")
        (folder / name).chmod(0o755)
    environment = {"PATH": str(folder), "SITE": "http://bank", "TOKEN": "t", "PACE": "0"}
    shell = shutil.which("sh")
    assert shell is not None
    subprocess.run(
        [shell],
        input=script.encode(),
        env=environment,
        cwd=folder,
        capture_output=True,
        check=False,
        timeout=30,
    )
    program_names = set(log_path.read_text(encoding="utf-8").split()) if log_path.exists() else set()
    log_path.unlink(missing_ok=True)
    return program_names


def test_no_uploaded_field_becomes_a_shell_command_or_spreadsheet_formula(tmp_path: Path) -> None:
    trace_header, _ = load_trace("failover")
    valid_document = [trace_header, *user_session()]
    accepted_count = 0
    for number, path in enumerate(leaf_paths(valid_document)):
        document = with_value(valid_document, path, INJECTIONS[number % len(INJECTIONS)])
        try:
            accepted_header, events = upload(document[0], document[1:])
        except TraceError:
            continue
        accepted_count += 1
        assert programs_run_by(export_text("rest", accepted_header, events), tmp_path) == {"curl"}, path
        for line in export_text("shell", accepted_header, events).splitlines():
            assert line.split()[0] in ("#", "flush", "send", "fail", "recover"), path
        test_set_csv = export_text("testset", accepted_header, events)
        assert parse(test_set_csv.encode()) and not any(
            line[0] in "=+-@\t" for line in test_set_csv.splitlines()
        ), path
    assert accepted_count > 10, "fields that are only displayed must accept any text"


@pytest.mark.long
def test_every_accepted_upload_can_be_exported_narrated_and_listed() -> None:
    """Uploads random sample events in which a field may have an odd value or, if optional, be missing."""
    rng = random.Random(7)
    # One sample event for each combination of kind and field names.
    sample_by_shape = {}
    for path in TRACES.glob("*.ndjson"):
        sample_by_shape |= {(event["k"], *sorted(event)): event for event in load_trace(path.stem)[1]}
    trace_header, _ = load_trace("failover")
    accepted_count = 0
    for _ in range(1_000):
        events = []
        for q in range(1, 5):
            event = {
                **rng.choice(list(sample_by_shape.values())),
                "q": q,
                "ts": trace_header["t0"] + rng.randrange(10**6),
            }
            field = rng.choice([field for field in event if field not in ("k", "q", "ts")] or ["lc"])
            if rng.random() < 0.2:
                event[field] = rng.choice((0, -1, 2**62, "", "x", None, [], {}, True, 1.5, [1], {"1": 1}))
            elif rng.random() < 0.3 and field not in KINDS[event["k"]].required:
                event.pop(field, None)
            events.append(event)
        try:
            accepted_header, events = upload(trace_header, events)
        except TraceError:
            continue
        accepted_count += 1
        for format_name in EXPORT_FORMATS:
            with suppress(TraceError):  # the events may have nothing to export in this format
                export_text(format_name, accepted_header, events)
        for level in LEVELS:
            assert [narrate(event, level) for event in events]
        rows = transactions.Rows(transactions.clusters_of(accepted_header))
        rows.add_events(event for event in events if event["k"] in transactions.KINDS)
        assert all(row.to_json() for row in rows.since(0))
    assert accepted_count > 300


@pytest.mark.parametrize("injection", INJECTIONS)
def test_exports_are_safe_for_unvalidated_recordings(injection: str, tmp_path: Path) -> None:
    """An earlier version may have stored a recording that the upload validation would now reject."""
    trace_header, _ = load_trace("failover")
    hostile_header = {**trace_header, "run": f"demo {injection}"}
    assert programs_run_by(export_text("rest", hostile_header, user_session()), tmp_path) == {"curl"}
    hostile_script = export_text("shell", hostile_header, user_session())
    normal_script = export_text("shell", trace_header, user_session())
    assert hostile_script.count("\n") == normal_script.count("\n")
    hostile_commands = [
        {**event, "args": {"node": injection}} for event in user_session() if event["k"] == "ctl"
    ]
    for format_name in ("rest", "shell", "testset"):
        with pytest.raises(TraceError, match="cannot be copied: node"):
            export_text(format_name, trace_header, hostile_commands)


def test_rejection_names_the_line_and_the_field() -> None:
    trace_header, _ = load_trace("failover")
    lock = {"k": "tx.lock", "q": 1, "ts": 5, "n": 1, "tx": "aa-1", "accounts": [3, "4"]}
    experiment = {"k": "experiment", "q": 1, "ts": 5, "phase": "begin", "what": "w", "title": "t"}
    cases = [
        (trace_header, lock, r"line 2: accounts\[1\]: expected `int`, got `str`"),
        (trace_header, {**lock, "accounts": [], "ts": 10**18}, "line 2: ts: "),
        (trace_header, {**lock, "accounts": [], "tx": "a\nb"}, "line 2: tx: .* without control characters"),
        (
            trace_header,
            {**experiment, "path": "//elsewhere.example/"},
            "line 2: path: expected `str` that is an address of this site",
        ),
        (trace_header, {**experiment, "path": "javascript:alert(1)"}, "line 2: path: "),
        ({**trace_header, "run": "a\nb"}, lock, "line 1: run: "),
        (
            {**trace_header, "topology": {"clusters": [{"id": "1"}]}},
            lock,
            r"line 1: topology.clusters\[0\].id: ",
        ),
    ]
    for case_header, event, message_pattern in cases:
        with pytest.raises(TraceError, match=f"^{message_pattern}"):
            upload(case_header, [event])


@pytest.mark.long
@pytest.mark.parametrize("name", sorted(path.stem for path in TRACES.glob("*.ndjson")))
def test_every_folded_state_is_accepted_as_a_keyframe(name: str) -> None:
    trace_header, events = load_trace(name)
    trace_header["truncated"] = True
    state = begin(trace_header)
    for number, event in enumerate(events, 1):
        state = fold(state, event)
        if number % 40 == 0 or number == len(events):
            keyframe = {"q": state["q"], "ts": state["ts"], "state": state}
            assert upload(trace_header, [keyframe])[1] == [json.loads(json.dumps(keyframe))]


def test_uploaded_keyframes_are_replaced_by_recomputed_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checking, "KEYFRAME_EVENTS", 10)
    trace_header, events = load_trace("failover")
    forged_keyframe = {
        "q": events[11]["q"],
        "ts": events[11]["ts"],
        "state": {**begin(trace_header), "epoch": 99},
    }
    _, accepted_lines = upload(trace_header, [*events[:12], forged_keyframe, *events[12:]])
    keyframes = [value for value in accepted_lines if "state" in value]
    assert (
        len(keyframes) == len(events) // 10 and [value for value in accepted_lines if "k" in value] == events
    )
    state = begin(trace_header)
    for number, event in enumerate(events, 1):
        state = fold(state, event)
        if number % 10 == 0:
            assert keyframes[number // 10 - 1] == {"q": state["q"], "ts": state["ts"], "state": state}


def test_invalid_keyframe_is_rejected() -> None:
    trace_header, events = load_trace("failover")
    trace_header["truncated"] = True
    state = begin(trace_header)
    for event in events:
        state = fold(state, event)
    keyframe = json.loads(json.dumps({"q": state["q"], "ts": state["ts"], "state": state}))
    for path, value in (
        (("state", "nodes", "1", "leader"), "<b>"),
        (("state", "clusters", "1", "ballot"), [1]),
        (("state", "tx", 0, "from"), "1;touch evil"),
        (("state", "feed", 0, "k"), "nothing"),
        (("state", "nodes"), []),
    ):
        with pytest.raises(TraceError, match=r"^line 2: "):
            upload(trace_header, [with_value(keyframe, path, value)])


def test_this_file_covers_every_export_format() -> None:
    assert set(EXPORT_FORMATS) == {"chrome", "shiviz", "rest", "shell", "testset"}, (
        "a new export format needs an injection test in this file"
    )
