"""Exports a section of a trace recording to the formats of other programs.

Each export is a function of the recording's header, the state before the section, and the events in order.
The function yields the exported text in pieces.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

from consensus.trace import export_chrome, export_script, export_shiviz
from consensus.trace.copy_on_write import State
from consensus.trace.events import TraceEvent

type Export = Callable[[dict[str, Any], State, Iterable[TraceEvent]], Iterator[str]]


class ExportFormat(NamedTuple):
    """A format that a recording can be exported to, with its export function, media type and file suffix."""

    export: Export
    media_type: str
    suffix: str
    use: str


EXPORT_FORMATS: Final[dict[str, ExportFormat]] = {
    "chrome": ExportFormat(
        export_chrome.export,
        "application/json",
        "trace.json",
        "Chrome trace: opens in ui.perfetto.dev and chrome://tracing",
    ),
    "shiviz": ExportFormat(
        export_shiviz.export,
        "text/plain; charset=utf-8",
        "shiviz.log",
        "ShiViz log: upload it to ShiViz",
    ),
    "shell": ExportFormat(
        export_script.shell,
        "text/plain; charset=utf-8",
        "bankshell.txt",
        "people's transfers and commands, for the command bankshell < FILE",
    ),
    "rest": ExportFormat(
        export_script.rest,
        "text/x-shellscript; charset=utf-8",
        "sh",
        "people's transfers and commands, as REST requests: SITE=… TOKEN=… sh FILE",
    ),
    "testset": ExportFormat(
        export_script.testset,
        "text/csv; charset=utf-8",
        "csv",
        "people's transfers and commands, as a test set, for the command testset FILE",
    ),
}
