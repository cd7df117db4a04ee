"""Check a recorded history of the bank: strict serializability, conservation, acknowledgements."""

import argparse
import gc
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from consensus.cli.common.command import EXIT_FAILED, EXIT_USAGE, print_json
from consensus.files import NoTextError, strict_json
from consensus.files.text import json_lines
from consensus.verification.checker.history import HistoryError, parse
from consensus.verification.checker.judge import judge

NAME = "check-history"
LINE_CHARS_MAX = 64 << 20
"""The longest line of a history file. The limit is high because the first line lists every account."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, help="the history, one JSON line per event")
    parser.add_argument("--json", action="store_true", help="one JSON document on standard output")


def _strict_lines(path: Path) -> Iterator[str]:
    for line_number, line in enumerate(json_lines(path, LINE_CHARS_MAX), 1):
        try:
            if not line.isspace():
                strict_json.decode(line)
        except msgspec.DecodeError as error:
            raise HistoryError(f"line {line_number}: {error}") from error
        yield line


def main(options: dict[str, Any]) -> int:
    """Check the file. The exit status is 1 if a violation was found, and 2 if the file is not a history."""
    # A large history creates a million objects that all stay alive. Garbage collection would free nothing and
    # take half of the run time.
    gc.disable()
    try:
        verdict = judge(parse(_strict_lines(Path(options["file"]))))
    except (HistoryError, NoTextError) as error:
        sys.stderr.write(f"{NAME}: {options['file']}: {error}\n")
        return EXIT_USAGE
    finally:
        gc.enable()
    if options["json"]:
        print_json(verdict.to_json())
    else:
        report_lines = verdict.text_lines()
        sys.stdout.write("\n".join(report_lines) + "\n")
    return 0 if verdict.ok else EXIT_FAILED
