"""Replays each transcript against the consensus core, and checks that the output matches exactly.

A transcript is a text file of blocks that are separated by blank lines. A block consists either of comments,
which start with ``#``, or of commands followed by a line ``----`` and their expected output. ``driver.py``
lists the commands.
"""

import difflib
import re
from pathlib import Path

import pytest

from tests.transcripts.driver import CommandError, Driver

TRANSCRIPT_PATHS = sorted(Path(__file__).parent.glob("*.txt"))


def replay(text: str) -> str:
    """Run the transcript's commands, and return it with the expected output replaced by the actual output."""
    driver = Driver()
    blocks: list[str] = []
    for block in re.split(r"\n\s*\n", text.strip("\n")):
        block_lines = block.partition("\n----")[0].splitlines()
        commands = [line for line in block_lines if line and not line.startswith("#")]
        if commands:
            output = [output_line for command in commands for output_line in driver.run(command)]
            block_lines += ["----", *(output or ["nothing"])]
        blocks.append("\n".join(block_lines))
    return "\n\n".join(blocks) + "\n"


@pytest.mark.parametrize("path", TRANSCRIPT_PATHS, ids=[path.stem for path in TRANSCRIPT_PATHS])
def test_transcript(path: Path, rewrite: bool) -> None:
    expected = path.read_text()
    actual = replay(expected)
    if rewrite and actual != expected:
        path.write_text(actual)
        expected = actual
    diff_lines = difflib.unified_diff(
        expected.splitlines(), actual.splitlines(), path.name, "now", n=6, lineterm=""
    )
    if difference := "\n".join(diff_lines):
        pytest.fail(difference, pytrace=False)


def test_there_are_transcripts() -> None:
    assert TRANSCRIPT_PATHS


@pytest.mark.parametrize("line", ["dance 1", "deliver 1", "submit 1 tx=1 5", "tick soon", "persist 9"])
def test_driver_rejects_invalid_commands(line: str) -> None:
    driver = Driver()
    driver.run("cluster")
    with pytest.raises(CommandError):
        driver.run(line)
