"""The content of uploaded recordings stays text, or is refused."""

from __future__ import annotations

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
from tests.trace.test_exports import TRACES, exported, fixture, session

EVIL = (
    "1;touch evil;#",
    "$(touch evil)",
    "`touch evil`",
    "'\ntouch evil\n#",
    "\"'\rtouch evil\r",
    '1)\n=HYPERLINK("http://127.0.0.1:1/"&A1,"click")\n#',
    "=1+1",
)


def uploaded(
    head: dict[str, Any], events: list[dict[str, Any]]
) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    lines = "\n".join(json.dumps(value) for value in (head, *events))
    taken, *rest = validate_recording(io.BytesIO(lines.encode()))
    return taken, rest


def places(value: Any, path: tuple[Any, ...] = ()) -> Iterator[tuple[Any, ...]]:
    """Every value in a JSON document that is no list or object, by its way there."""
    if isinstance(value, dict | list):
        for key, part in value.items() if isinstance(value, dict) else enumerate(value):
            yield from places(part, (*path, key))
    else:
        yield path


def with_value(document: Any, path: tuple[Any, ...], value: Any) -> Any:
    changed = copy.deepcopy(document)
    holder = changed
    for key in path[:-1]:
        holder = holder[key]
    holder[path[-1]] = value
    return changed


def carried_out(script: str, folder: Path) -> set[str]:
    """The programs that a shell runs for ``script``, beside its own words; each is a stand-in."""
    ran = folder / "ran"
    for name in ("curl", "touch", "sleep"):
        (folder / name).write_text(f'#!/bin/sh\necho {name} >> "{ran}"\n', encoding="utf-8")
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
    found = set(ran.read_text(encoding="utf-8").split()) if ran.exists() else set()
    ran.unlink(missing_ok=True)
    return found


def test_no_field_of_an_upload_becomes_a_command_or_a_formula(tmp_path: Path) -> None:
    head, _ = fixture("failover")
    whole = [head, *session()]
    taken = 0
    for number, place in enumerate(places(whole)):
        document = with_value(whole, place, EVIL[number % len(EVIL)])
        try:
            found, events = uploaded(document[0], document[1:])
        except TraceError:
            continue
        taken += 1
        assert carried_out(exported("rest", found, events), tmp_path) == {"curl"}, place
        for line in exported("shell", found, events).splitlines():
            assert line.split()[0] in ("#", "flush", "send", "fail", "recover"), place
        sets = exported("testset", found, events)
        assert parse(sets.encode()) and not any(line[0] in "=+-@\t" for line in sets.splitlines()), place
    assert taken > 10, "texts that are only shown may say anything"


@pytest.mark.long
def test_whatever_is_taken_can_be_read_in_every_way() -> None:
    """Events in any order, without fields that they may lack, or with other values in them."""
    draw = random.Random(7)
    known = {}
    for path in TRACES.glob("*.ndjson"):
        known |= {(event["k"], *sorted(event)): event for event in fixture(path.stem)[1]}
    head, _ = fixture("failover")
    taken = 0
    for _ in range(1_000):
        events = []
        for q in range(1, 5):
            event = {**draw.choice(list(known.values())), "q": q, "ts": head["t0"] + draw.randrange(10**6)}
            name = draw.choice([name for name in event if name not in ("k", "q", "ts")] or ["lc"])
            if draw.random() < 0.2:
                event[name] = draw.choice((0, -1, 2**62, "", "x", None, [], {}, True, 1.5, [1], {"1": 1}))
            elif draw.random() < 0.3 and name not in KINDS[event["k"]].required:
                event.pop(name, None)
            events.append(event)
        try:
            found, events = uploaded(head, events)
        except TraceError:
            continue
        taken += 1
        for form in EXPORT_FORMATS:
            with suppress(TraceError):  # nothing in it for this form
                exported(form, found, events)
        for level in LEVELS:
            assert [narrate(event, level) for event in events]
        rows = transactions.Rows(transactions.clusters_of(found))
        rows.add_events(event for event in events if event["k"] in transactions.KINDS)
        assert all(row.to_json() for row in rows.since(0))
    assert taken > 300


@pytest.mark.parametrize("evil", EVIL)
def test_a_recording_that_an_earlier_version_took_stays_text_in_exports(evil: str, tmp_path: Path) -> None:
    head, _ = fixture("failover")
    named = {**head, "run": f"demo {evil}"}
    assert carried_out(exported("rest", named, session()), tmp_path) == {"curl"}
    assert exported("shell", named, session()).count("\n") == exported("shell", head, session()).count("\n")
    node = [{**event, "args": {"node": evil}} for event in session() if event["k"] == "ctl"]
    for form in ("rest", "shell", "testset"):
        with pytest.raises(TraceError, match="cannot be copied: node"):
            exported(form, head, node)


def test_what_is_refused_is_named_by_line_and_field() -> None:
    head, _ = fixture("failover")
    lock = {"k": "tx.lock", "q": 1, "ts": 5, "n": 1, "tx": "aa-1", "accounts": [3, "4"]}
    experiment = {"k": "experiment", "q": 1, "ts": 5, "phase": "begin", "what": "w", "title": "t"}
    wrong = [
        (head, lock, r"line 2: accounts\[1\]: expected `int`, got `str`"),
        (head, {**lock, "accounts": [], "ts": 10**18}, "line 2: ts: "),
        (head, {**lock, "accounts": [], "tx": "a\nb"}, "line 2: tx: .* without control characters"),
        (
            head,
            {**experiment, "path": "//elsewhere.example/"},
            "line 2: path: expected `str` that is an address of this site",
        ),
        (head, {**experiment, "path": "javascript:alert(1)"}, "line 2: path: "),
        ({**head, "run": "a\nb"}, lock, "line 1: run: "),
        ({**head, "topology": {"clusters": [{"id": "1"}]}}, lock, r"line 1: topology.clusters\[0\].id: "),
    ]
    for begins, event, sentence in wrong:
        with pytest.raises(TraceError, match=f"^{sentence}"):
            uploaded(begins, [event])


@pytest.mark.long
@pytest.mark.parametrize("name", sorted(path.stem for path in TRACES.glob("*.ndjson")))
def test_every_state_that_the_fold_makes_is_taken_as_a_keyframe(name: str) -> None:
    head, events = fixture(name)
    head["truncated"] = True
    state = begin(head)
    for number, event in enumerate(events, 1):
        state = fold(state, event)
        if number % 40 == 0 or number == len(events):
            key = {"q": state["q"], "ts": state["ts"], "state": state}
            assert uploaded(head, [key])[1] == [json.loads(json.dumps(key))]


def test_keyframes_of_an_upload_are_made_anew(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checking, "KEYFRAME_EVENTS", 10)
    head, events = fixture("failover")
    never = {"q": events[11]["q"], "ts": events[11]["ts"], "state": {**begin(head), "epoch": 99}}
    _, taken = uploaded(head, [*events[:12], never, *events[12:]])
    keys = [value for value in taken if "state" in value]
    assert len(keys) == len(events) // 10 and [value for value in taken if "k" in value] == events
    state = begin(head)
    for number, event in enumerate(events, 1):
        state = fold(state, event)
        if number % 10 == 0:
            assert keys[number // 10 - 1] == {"q": state["q"], "ts": state["ts"], "state": state}


def test_a_keyframe_is_checked_like_events() -> None:
    head, events = fixture("failover")
    head["truncated"] = True
    state = begin(head)
    for event in events:
        state = fold(state, event)
    key = json.loads(json.dumps({"q": state["q"], "ts": state["ts"], "state": state}))
    for path, value in (
        (("state", "nodes", "1", "leader"), "<b>"),
        (("state", "clusters", "1", "ballot"), [1]),
        (("state", "tx", 0, "from"), "1;touch evil"),
        (("state", "feed", 0, "k"), "nothing"),
        (("state", "nodes"), []),
    ):
        with pytest.raises(TraceError, match=r"^line 2: "):
            uploaded(head, [with_value(key, path, value)])


def test_every_form_of_export_is_tried_here() -> None:
    assert set(EXPORT_FORMATS) == {"chrome", "shiviz", "rest", "shell", "testset"}, (
        "a new form: say above what it may hold"
    )
