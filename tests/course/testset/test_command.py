"""``manage.py testset`` as people run it."""

from __future__ import annotations

import json
import os
import pty
import select
import subprocess
import sys
import time
from pathlib import Path

import pytest
from django.core.management import call_command

from consensus.cli import testset_tables as tables
from consensus.cli.command import UsageError, table_console
from consensus.cli.testset_command import select_sets
from consensus.course.testset.parser import parse
from consensus.course.testset.report import CommandResult, SetReport
from tests.supervisor.small_journals import WITH_SMALL_JOURNALS

PROJECT = Path(__file__).resolve().parents[3]
FILE = PROJECT / "testcases" / "course-testcases.csv"


def printed(capfd: pytest.CaptureFixture[str], *arguments: str) -> str:
    """Run the command in this process, where it must succeed; returns what any process wrote to stdout."""
    with pytest.raises(SystemExit) as ended:
        call_command("testset", *arguments)
    written = capfd.readouterr()
    assert ended.value.code == 0, written.err
    return written.out


SIZES = """Set Number,Transactions,Live Nodes
1,"(21, 4021, 1)",[n1-n9]
,"(4021, 22, 1)",
,"(23, 4021, 2)",
,"(22, 23, 1)",
,"(24, 4021, 1)",
2,"(11, 4001, 1)",[n1-n12]
3,"(1, 2, 1)",[n1-n9]
4,"(31, 32, 4)",[n1-n9]
"""
"""Its second set runs on four clusters of three, the others on three of three."""
SMALL_SIZES = """Set Number,Transactions,Live Nodes
1,"(11, 4001, 1)",[n1-n3]
2,"(21, 4021, 1)",[n1-n9]
,"(4021, 22, 1)",
,"(23, 4021, 2)",
,"(22, 23, 1)",
,"(24, 4021, 1)",
3,"(1, 2, 1)",[n1-n3]
4,"(31, 32, 4)",[n1-n3]
"""
"""With ``--nodes 1``, its second set runs on three clusters of three, the others on three single nodes."""


@pytest.mark.process
def test_a_terminal_is_asked_before_each_set(tmp_path: Path) -> None:
    """The next set waits for its word; the Print functions come in between, of the bank that it ran on."""
    file = tmp_path / "sizes.csv"
    file.write_text(SMALL_SIZES, encoding="utf-8")
    theirs, ours = pty.openpty()
    environment = {**os.environ, "TERM": "dumb", "PROMPT_TOOLKIT_NO_CPR": "1"}
    with subprocess.Popen(
        [sys.executable, *WITH_SMALL_JOURNALS, "manage.py", "testset", str(file), "--nodes", "1"],
        cwd=PROJECT, stdin=ours, stdout=ours, stderr=ours, env=environment,
    ) as child:  # fmt: skip
        os.close(ours)
        said = Terminal(theirs)
        said.until("next runs the first")
        said.type("next", "3 sets left")
        said.type("printbalance 4001", "PrintBalance(4001) → n2 : 11")
        said.type("next", "runs on 3 clusters of 3")
        said.type("printbalance 4021", "PrintBalance(4021) → n4 : 13, n5 : 13, n6 : 13")
        said.type("printreshard", "(4021, c2, c1)")
        said.type("printbalance 4021", "PrintBalance(4021) → n1 : 13, n2 : 13, n3 : 13")
        said.type("printreshard", "0 of 0 accounts moved")
        said.type("skip", "set 3 skipped")
        said.type("next", "that was the last set")
        said.type("printbalance 31", "PrintBalance(31) → n1 : 6")
        said.type("printbalance 1..9000", "total 90000, count 9000")
        said.type("next", "load it again to start over")
        os.write(theirs, b"quit\r")
        assert child.wait(60) == 0
    os.close(theirs)


class Terminal:
    """The far end of a terminal."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.text = ""

    def type(self, line: str, answer: str) -> None:
        self.until("bank> ")
        os.write(self.descriptor, f"{line}\r".encode())
        self.until(answer)

    def until(self, wanted: str) -> None:
        """Read on until ``wanted`` comes; what was read before is gone."""
        until = time.monotonic() + 60
        while wanted not in self.text:
            ready, _, _ = select.select([self.descriptor], [], [], max(0.0, until - time.monotonic()))
            assert ready, f"{wanted!r} did not come; at last:\n{self.text[-2000:]}"
            self.text += os.read(self.descriptor, 65_536).decode(errors="replace")
        self.text = self.text.partition(wanted)[2]


@pytest.mark.long
def test_malformed_file_is_one_line_with_its_place(tmp_path: Path) -> None:
    path = tmp_path / "bad.csv"
    path.write_text("Set Number,Transactions,Live Nodes\n1,(x),[n1]\n", encoding="utf-8")
    command = [sys.executable, "manage.py", "testset", str(path)]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.splitlines()[-1].startswith("testset: line 2, column 4: ")


def test_a_file_is_judged_without_a_bank(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "mine.csv"
    path.write_text(SIZES + ',"(9001, 1, 1)",\n', encoding="utf-8")
    said = printed(capfd, str(path), "--check")
    assert "mine.csv: 4 sets, 9 commands; nothing was run" in said
    assert "set 2: 1 transfer; live n1, n2, " in said
    assert "runs on 4 clusters of 3" in said
    assert "the bank has no account 9001; its accounts are 1 to 9000" in said
    sets = json.loads(printed(capfd, str(path), "--check", "--json", "--sets", "1"))["sets"]
    first = {"line": 2, "kind": "transfer", "accounts": [21, 4021], "amount": 1, "level": "linearizable"}
    assert (len(sets), sets[0]["commands"][0]) == (1, first)


def test_choosing_sets() -> None:
    sets = parse(FILE.read_bytes())
    assert [each.number for each in select_sets(sets, " 3, 1")] == [1, 3]
    assert select_sets(sets, "") == sets
    for wrong in ("1,11", "one", "1;2"):
        with pytest.raises(UsageError, match="--sets: "):
            select_sets(sets, wrong)


def test_omitted_reads_are_not_said_to_have_committed(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tables, "show_performance", lambda *_: None)
    reads = [CommandResult("(1)", "linearizable", "read", "ok")] * 50
    tables.show_set(table_console(), SetReport(1, [1], reads, {}, [], {}, []))
    assert "and 30 more that succeeded" in capsys.readouterr().out
