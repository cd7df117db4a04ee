"""``manage.py maelstrom`` accepts the options of Jepsen's Maelstrom, and reports invalid ones."""

import argparse
import json
import math
import sys
from pathlib import Path
from typing import Any

import pytest

from consensus.cli import maelstrom as maelstrom_command
from consensus.course.maelstrom import run, verdict
from consensus.course.maelstrom.workloads.list_order import MODELS

NODE_PROGRAM = Path(__file__).parent / "nodes" / "node.py"


def run_command(folder: Path, *arguments: str) -> int:
    """Run the command and return its exit status. The recording is copied in place of an HTML page."""
    parser = argparse.ArgumentParser()
    maelstrom_command.add_arguments(parser)
    options = vars(parser.parse_args(arguments))
    return maelstrom_command.main(
        options, folder, lambda recording, page: page.write_bytes(recording.read_bytes())
    )


@pytest.fixture
def runs(monkeypatch: pytest.MonkeyPatch) -> list[tuple[run.Plan, Any]]:
    """Collects the plan and workload of each run, and starts no node. The third run has no verdict."""
    runs = []

    async def run_plan(plan: run.Plan, workload: Any, *_: Any) -> tuple[run.Result, None]:
        runs.append((plan, workload))
        return run.Result(plan.workload, plan.nodes, doubts=["slow"] if len(runs) == 3 else []), None

    monkeypatch.setattr(maelstrom_command, "run_plan", run_plan)
    return runs


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("echo NODE", {"seconds": 10, "names": ["n0", "n1", "n2", "n3", "n4"], "partition_s": 0}),
        ("echo --rate 7 NODE --node-count 1", {"rate": 7, "names": ["n0"]}),
        ("test --bin NODE", {"workload": "lin-kv", "seconds": 60, "names": ["n1", "n2", "n3", "n4", "n5"]}),
        ("test -w echo --bin NODE --nodes n1 --time-limit 10 --log-stderr", {"names": ["n1"], "seconds": 10}),
        ("test -w kafka --bin NODE --nodes a --node-count 2 --concurrency 2n", {"nodes": 2, "clients": 4}),
        ("test --workload echo --bin NODE a --rate 1 -- -b", {"command": [sys.executable, "a", "-b"]}),
        ("test --bin NODE --nemesis kill,pause", {"faults": ["kill", "pause"], "partition_s": 10}),
        ("test --bin NODE --availability total –-nemesis partition", {"faults": ["partition"]}),
    ],
)
def test_command_line_becomes_a_plan(line: str, expected: dict[str, Any], runs: list, tmp_path: Path) -> None:
    assert run_command(tmp_path, *line.replace("NODE", sys.executable).split()) == 0
    ((plan, _),) = runs
    assert {name: getattr(plan, name) for name in expected} == expected


def test_options_shape_the_transactions(runs: list, tmp_path: Path) -> None:
    options = "--key-count 1 --max-txn-length 2 --max-writes-per-key 3"
    models = ["--consistency-models", "read-uncommitted,serializable"]
    run_command(tmp_path, "txn-rw-register", sys.executable, *options.split(), *models)
    ((_, workload),) = runs
    assert workload.model == MODELS["serializable"]
    transactions = [workload.request()["txn"] for _ in range(100)]
    assert {len(steps) for steps in transactions} == {1, 2}
    writes = [step[1:] for steps in transactions for step in steps if step[0] == "w"]
    assert writes[:5] == [[0, 1], [0, 2], [0, 3], [1, 1], [1, 2]]


@pytest.mark.parametrize(("count", "status", "runs_made"), [(2, 0, 2), (9, 2, 3)])
def test_runs_are_repeated_until_one_does_not_pass(
    count: int, status: int, runs_made: int, runs: list, tmp_path: Path
) -> None:
    assert run_command(tmp_path, "echo", sys.executable, "--test-count", str(count)) == status
    assert len({id(workload) for _, workload in runs}) == runs_made


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ("serve", "--save"),
        ("test -w echo", "--bin"),
        ("echo", "./node.py"),
        ("echo --bin x", "test -w echo"),
        ("test --bin x --nodes-file f", "--nodes"),
        ("test --bin x --nemesis kill,clock", "pause"),
        ("test --bin x --consistency-models snapshot-isolation", "read-committed"),
    ],
)
def test_what_is_not_supported_names_a_remedy(
    line: str, remedy: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        sys.exit(run_command(tmp_path, *line.split()))
    assert remedy in capfd.readouterr().err.splitlines()[-1]


@pytest.mark.process
def test_run_is_saved_and_printed_as_json(
    tmp_path: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(verdict, "LOST_SHARE_MAX", math.inf)
    options = "--node-count 2 --concurrency 2n --time-limit 0.5 --rate 40 --latency 1 --json --log-net-send"
    program = f"{sys.executable} {NODE_PROGRAM} unique-ids"
    status = run_command(
        tmp_path, "unique-ids", program, *options.split(), "--save", str(tmp_path / "run.html")
    )
    output = capfd.readouterr()
    report = json.loads(output.out)
    assert 'send c0 → n1: {"type":"init"' in output.err and "recv" not in output.err
    assert status == 0, report
    assert report["ok"] and report["nodes"] == 2
    assert [Path(file).name for file in report["files"]] == ["run.ndjson.gz", "run.html"]
    assert all(Path(file).stat().st_size for file in report["files"])
    assert sorted(path.name for path in (tmp_path / "logs" / "maelstrom").iterdir()) == ["n0.log", "n1.log"]


@pytest.mark.parametrize(
    ("arguments", "invalid_option"),
    [
        ("--node-count 0", "--node-count"),
        ("--nodes n1,n1", "--nodes"),
        ("--nodes c1", "--nodes"),
        ("--nodes lin-kv", "--nodes"),
        ("--nodes a/b", "--nodes"),
        ("--key-count 0", "--key-count"),
        ("--test-count 0", "--test-count"),
        ("--concurrency 3x", "--concurrency"),
        ("--concurrency 0", "--concurrency"),
        ("--loss 2", "--loss"),
        ("--latency nan", "--latency"),
        ("--availability most", "--availability"),
        ("--node-count 1 --nemesis partition", "--nemesis"),
        ("--save nowhere/run", "--save"),
        ("--save .", "--save"),
        ("--logs /dev/null/logs", "--logs"),
    ],
)
def test_invalid_option_is_named_in_the_error(
    arguments: str, invalid_option: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_command(tmp_path, "echo", sys.executable, *arguments.split()) == 2
    assert capfd.readouterr().err.startswith(f"maelstrom: {invalid_option}")


@pytest.mark.process
def test_the_guides_node_passes_without_faults(tmp_path: Path) -> None:
    guide = (Path(__file__).parents[3] / "docs" / "howto" / "maelstrom.md").read_text(encoding="utf-8")
    node = tmp_path / "node.py"
    node.write_text(guide.partition("```python\n")[2].partition("```")[0], encoding="utf-8")
    node.chmod(0o755)
    quickly = ("--node-count", "2", "--time-limit", "1", "--rate", "50", "--recovery-time", "1")
    assert run_command(tmp_path, "broadcast", str(node), *quickly) == 0
