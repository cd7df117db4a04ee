"""``manage.py maelstrom`` accepts the options of Jepsen's Maelstrom, and reports invalid ones."""

from __future__ import annotations

import argparse
import json
import sys
from pathlib import Path

import pytest

from consensus.cli import maelstrom_command

NODE_PROGRAM = Path(__file__).parent / "nodes" / "node.py"


def run_command(folder: Path, *arguments: str) -> int:
    """Run the command and return its exit status. The recording is copied in place of an HTML page."""
    parser = argparse.ArgumentParser()
    maelstrom_command.add_arguments(parser)
    options = vars(parser.parse_args(arguments))
    return maelstrom_command.main(
        options, folder, lambda recording, page: page.write_bytes(recording.read_bytes())
    )


@pytest.mark.process
def test_run_is_saved_and_printed_as_json(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    options = (
        "--node-count 2 --concurrency 2n --time-limit 1 --rate 40 --latency 1 --availability total --json"
    )
    program = f"{sys.executable} {NODE_PROGRAM} g-set"
    status = run_command(tmp_path, "g-set", program, *options.split(), "--save", str(tmp_path / "run.html"))
    report = json.loads(capfd.readouterr().out)
    assert status == 0, report
    assert report["ok"] and report["nodes"] == 2
    assert [Path(file).name for file in report["files"]] == ["run.ndjson.gz", "run.html"]
    assert all(Path(file).stat().st_size for file in report["files"])
    assert sorted(path.name for path in (tmp_path / "logs" / "maelstrom").iterdir()) == ["n0.log", "n1.log"]


@pytest.mark.parametrize(
    ("arguments", "invalid_option"),
    [
        ("--node-count 0", "--node-count"),
        ("--concurrency 3x", "--concurrency"),
        ("--concurrency 0", "--concurrency"),
        ("--loss 2", "--loss"),
        ("--latency nan", "--latency"),
        ("--availability most", "--availability"),
        ("--node-count 1 --nemesis partition", "--nemesis"),
        ("--save nowhere/run", "--save"),
    ],
)
def test_invalid_option_is_named_in_the_error(
    arguments: str, invalid_option: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_command(tmp_path, "echo", sys.executable, *arguments.split()) == 2
    assert capfd.readouterr().err.startswith(f"maelstrom: {invalid_option}")
