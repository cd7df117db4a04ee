"""What all commands have in common. A new command is tested here without being listed.

Each case runs in a fork of one process that has imported the commands, since the imports take most of the
time. That process has loaded no settings, so a command that loads them leaves ``var`` behind.
"""

import json
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from bankweb import program

ROOT = Path(program.__file__).parents[1]
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
COMMANDS = ["run", *sorted(program.commands())]
FORKER = """
import gc, json, os, sys
from django.core.management import load_command_class
from bankweb import program

for name, app in program.commands().items():
    load_command_class(app, name)
gc.freeze()
for line in sys.stdin:
    entry, arguments, folder, stdout, stderr = json.loads(line)
    child = os.fork()
    if child == 0:
        break
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)
else:
    sys.exit()
os.chdir(folder)
os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
for descriptor, path in ((1, stdout), (2, stderr)):
    if path is None:
        reader, writer = os.pipe()
        os.close(reader)
    else:
        writer = os.open(path, os.O_WRONLY)
    os.dup2(writer, descriptor)
sys.argv = [entry, *arguments]
if entry == "manage.py":
    os.environ["PAXOS_BANK_DATA"] = "var"
    program.execute(sys.argv)
else:
    program.main()
"""
pytestmark = [pytest.mark.long]


@pytest.fixture(scope="module")
def forker():
    with subprocess.Popen(
        [sys.executable, "-c", FORKER],
        env={"PYTHONPATH": str(ROOT), "PATH": ""},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        yield process


@pytest.fixture
def run(forker, tmp_path):
    """Run a command in an empty folder, which must stay empty. None for a stream is a closed pipe."""
    folder, out, err = tmp_path / "empty", tmp_path / "out", tmp_path / "err"
    folder.mkdir()

    def run(*arguments, entry="paxos-bank", stdout=out, stderr=err):
        out.write_text("")
        err.write_text("")
        print(
            json.dumps([entry, arguments, folder, stdout, stderr], default=str), file=forker.stdin, flush=True
        )
        status = int(forker.stdout.readline())
        assert "Traceback" not in err.read_text() and "Exception ignored" not in err.read_text()
        assert list(folder.iterdir()) == []
        return status, out.read_text(), err.read_text()

    return run


@pytest.mark.parametrize("command", COMMANDS)
def test_usage_error_help_version_and_closed_pipe(run, command):
    status, out, err = run(command, "--no-such-option")
    assert (status, out) == (2, "") and f"paxos-bank {command}: error: " in err
    status, out, err = run(command, "--help")
    assert (status, err) == (0, "") and out.startswith(f"usage: paxos-bank {command}")
    assert run(command, "--version", entry="manage.py") == (0, f"{VERSION}\n", "")
    assert run(command, "--help", stdout=None) == (0, "", "")


@pytest.mark.parametrize("entry", ["paxos-bank", "manage.py"])
def test_the_program_itself(run, entry):
    assert run("--version", entry=entry) == (0, f"{VERSION}\n", "")
    assert "check-history" in run("--help", entry=entry)[1]
    assert "--replay" in run("help", "bench", entry=entry)[1]


@pytest.mark.parametrize(
    "line",
    [
        "backup file --bank gone",
        "backup file --topology gone",
        "backup gone/file",
        "rollout --topology gone",
        "rollout --data-dir gone",
        "bench --replay gone",
        "bench --workload gone",
        "bench --data-dir gone",
        "certificates --topology gone",
        "check-history gone",
        "grow --topology gone --hosts a,b,c",
        "history file --bank gone",
        "history gone/file",
        "history --status --topology gone",
        "init --topology gone",
        "judge ./gone",
        "maelstrom echo ./gone",
        "mark --exercise gone",
        "mark --exercise livelock gone",
        "node --node 1 --topology gone",
        "partition gone --k 2",
        "replace 1 --topology gone",
        "report --file gone",
        "restore gone --bank gone",
        "run --topology gone",
        "run --config gone",
        "scenario gone.yaml",
        "simulate --schedule gone",
        "site --topology gone",
        "testset gone",
        # An output is refused before the work.
        "bench --html gone/report.html",
        "bench --csv gone/report.csv",
        "partition in.hgr --k 2 --output gone/parts",
        "report --output gone/report.html",
        "scenario any.yaml --trace gone/trace.gz",
        "simulate --trace gone/trace.gz",
        "topology --output gone/nodes.yaml",
        "verify --history gone/history.jsonl",
    ],
)
def test_missing_file_is_named_in_one_line(run, line):
    status, out, err = run(*line.split())
    assert (status, out) == (2, "")
    assert "gone" in err and len(err.splitlines()) == 1


def test_an_input_is_not_overwritten(run, tmp_path):
    trace = tmp_path / "transfers.csv"
    trace.write_text("from,to,amount\n1,2,3\n")
    assert run("bench", "--replay", trace, "--csv", trace)[0] == 2
    assert trace.read_text() == "from,to,amount\n1,2,3\n"


@pytest.mark.parametrize(
    "line",
    [
        "topology",
        "units",
        "scenario",
        "scenario --json",
        "simulate --steps 50 --jobs 1",
        f"testset --check {ROOT / 'testcases' / 'course-testcases.csv'}",
    ],
)
def test_work_outlives_its_reader_but_a_full_disk_is_an_error(run, line):
    arguments = line.split(maxsplit=2) if line.startswith("testset") else line.split()
    assert run(*arguments, stdout=None, stderr=None)[0] == 0
    if Path("/dev/full").exists():
        status, _, err = run(*arguments, stdout="/dev/full")
        assert status == 1 and "No space left" in err
