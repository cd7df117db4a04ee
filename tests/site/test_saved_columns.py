"""The script of a saved page restores exactly the events that the site has packed."""

from __future__ import annotations

import json
import subprocess

from bankweb.observatory.saved_page import in_columns
from consensus import project

RESTORE = """
import { json } from "node:stream/consumers";
import { fromColumns } from "./static/js/columns.js";
console.log(JSON.stringify(fromColumns(await json(process.stdin))));
"""


def test_events_survive_their_columns() -> None:
    lines = (project.folder() / "tests/data/traces/failover.ndjson").read_text("utf-8").splitlines()
    events = [event for event in map(json.loads, lines) if {"k", "q", "ts"} <= event.keys()]
    command = ["node", "--input-type=module", "--eval", RESTORE]
    restored = subprocess.check_output(
        command, input=json.dumps(in_columns(events)), text=True, cwd=project.folder()
    )
    assert len(events) > 50 and json.loads(restored) == events
