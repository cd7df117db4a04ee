"""A saved page stores its events in columns. Its JavaScript must restore exactly the original events."""

import json
import subprocess

from bankweb.observatory.saved_page import in_columns
from consensus import project
from tests.programs import require_nodejs

RESTORE_SCRIPT = """
import { json } from "node:stream/consumers";
import { fromColumns } from "./static/js/feed/columns.js";
console.log(JSON.stringify(fromColumns(await json(process.stdin))));
"""


def test_javascript_restores_the_events_that_python_packed_into_columns() -> None:
    lines = (project.folder() / "tests/data/traces/failover.ndjson").read_text("utf-8").splitlines()
    # Keep the lines that are events: they have a kind ("k"), a sequence number ("q") and a timestamp ("ts").
    events = [event for event in map(json.loads, lines) if {"k", "q", "ts"} <= event.keys()]
    require_nodejs()
    command = ["node", "--input-type=module", "--eval", RESTORE_SCRIPT]
    restored_json = subprocess.check_output(
        command, input=json.dumps(in_columns(events)), text=True, cwd=project.folder()
    )
    assert len(events) > 50 and json.loads(restored_json) == events
