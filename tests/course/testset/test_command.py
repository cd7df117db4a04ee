"""The command ``manage.py testset``, which runs or checks a CSV file of test sets."""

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

from consensus.cli.common import testset_tables as tables
from consensus.cli.common.command import UsageError, table_console
from consensus.cli.testset import select_sets
from consensus.course.testset.parser import parse
from consensus.course.testset.report import CommandResult, SetReport
from tests.supervisor.small_journals import WITH_SMALL_JOURNALS

PROJECT_DIR = Path(__file__).resolve().parents[3]
COURSE_SETS_FILE = PROJECT_DIR / "testcases" / "course-testcases.csv"


def run_testset_command(capfd: pytest.CaptureFixture[str], *arguments: str) -> str:
    """Run ``testset`` in this process and check that it succeeds. Returns all output to stdout."""
    with pytest.raises(SystemExit) as exit_info:
        call_command("testset", *arguments)
    captured = capfd.readouterr()
    assert exit_info.value.code == 0, captured.err
    return captured.out


MIXED_SIZES_CSV = """Set Number,Transactions,Live Nodes
1,"(21, 4021, 1)",[n1-n9]
,"(4021, 22, 1)",
,"(23, 4021, 2)",
,"(22, 23, 1)",
,"(24, 4021, 1)",
2,"(11, 4001, 1)",[n1-n12]
3,"(1, 2, 1)",[n1-n9]
4,"(31, 32, 4)",[n1-n9]
"""
"""Set 2 runs on four clusters of three nodes. The other sets run on three clusters of three."""
SMALL_MIXED_SIZES_CSV = """Set Number,Transactions,Live Nodes
1,"(11, 4001, 1)",[n1-n3]
2,"(21, 4021, 1)",[n1-n9]
,"(4021, 22, 1)",
,"(23, 4021, 2)",
,"(22, 23, 1)",
,"(24, 4021, 1)",
3,"(1, 2, 1)",[n1-n3]
4,"(31, 32, 4)",[n1-n3]
"""
"""With ``--nodes 1``, set 2 runs on three clusters of three nodes, and the others on three of one node."""


@pytest.mark.process
def test_interactive_session_prompts_before_each_set(tmp_path: Path) -> None:
    """Each set waits for ``next``. The print commands show the bank on which the latest set ran."""
    file = tmp_path / "sizes.csv"
    file.write_text(SMALL_MIXED_SIZES_CSV, encoding="utf-8")
    user_fd, command_fd = pty.openpty()
    environment = {**os.environ, "TERM": "dumb", "PROMPT_TOOLKIT_NO_CPR": "1"}
    with subprocess.Popen(
        [sys.executable, *WITH_SMALL_JOURNALS, "manage.py", "testset", str(file), "--nodes", "1"],
        cwd=PROJECT_DIR, stdin=command_fd, stdout=command_fd, stderr=command_fd, env=environment,
    ) as child:  # fmt: skip
        os.close(command_fd)
        terminal = Terminal(user_fd)
        terminal.read_until("next runs the first")
        terminal.enter("next", "3 sets left")
        terminal.enter("printbalance 4001", "PrintBalance(4001) → n2 : 11")
        terminal.enter("next", "runs on 3 clusters of 3")
        terminal.enter("printbalance 4021", "PrintBalance(4021) → n4 : 13, n5 : 13, n6 : 13")
        terminal.enter("printreshard", "(4021, c2, c1)")
        terminal.enter("printbalance 4021", "PrintBalance(4021) → n1 : 13, n2 : 13, n3 : 13")
        terminal.enter("printreshard", "0 of 0 accounts moved")
        terminal.enter("skip", "set 3 skipped")
        terminal.enter("next", "that was the last set")
        terminal.enter("printbalance 31", "PrintBalance(31) → n1 : 6")
        terminal.enter("printbalance 1..9000", "total 90000, count 9000")
        terminal.enter("next", "load it again to start over")
        os.write(user_fd, b"quit\r")
        assert child.wait(60) == 0
    os.close(user_fd)


class Terminal:
    """The user's side of a pseudo-terminal."""

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor
        self.unread_output = ""

    def enter(self, line: str, expected_reply: str) -> None:
        """Wait for the prompt, type ``line``, and wait for ``expected_reply``."""
        self.read_until("bank> ")
        os.write(self.descriptor, f"{line}\r".encode())
        self.read_until(expected_reply)

    def read_until(self, expected_text: str) -> None:
        """Read until ``expected_text`` appears, and discard the output up to the end of that text."""
        deadline = time.monotonic() + 60
        while expected_text not in self.unread_output:
            ready, _, _ = select.select([self.descriptor], [], [], max(0.0, deadline - time.monotonic()))
            assert ready, (
                f"{expected_text!r} did not appear; the last output was:\n{self.unread_output[-2000:]}"
            )
            self.unread_output += os.read(self.descriptor, 65_536).decode(errors="replace")
        self.unread_output = self.unread_output.partition(expected_text)[2]


@pytest.mark.long
def test_malformed_file_is_reported_with_line_and_column(tmp_path: Path) -> None:
    path = tmp_path / "bad.csv"
    path.write_text("Set Number,Transactions,Live Nodes\n1,(x),[n1]\n", encoding="utf-8")
    command = [sys.executable, "manage.py", "testset", str(path)]
    process = subprocess.run(
        command, cwd=PROJECT_DIR, capture_output=True, text=True, timeout=60, check=False
    )
    assert (process.returncode, process.stdout) == (2, "")
    assert process.stderr.splitlines()[-1].startswith("testset: line 2, column 4: ")


def test_check_option_describes_the_file_without_running_it(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "mine.csv"
    path.write_text(MIXED_SIZES_CSV + ',"(9001, 1, 1)",\n', encoding="utf-8")
    stdout = run_testset_command(capfd, str(path), "--check")
    assert "mine.csv: 4 sets, 9 commands; nothing was run" in stdout
    assert "set 2: 1 transfer; live n1, n2, " in stdout
    assert "runs on 4 clusters of 3" in stdout
    assert "the bank has no account 9001; its accounts are 1 to 9000" in stdout
    sets = json.loads(run_testset_command(capfd, str(path), "--check", "--json", "--sets", "1"))["sets"]
    first_command = {
        "line": 2,
        "kind": "transfer",
        "accounts": [21, 4021],
        "amount": 1,
        "level": "linearizable",
    }
    assert (len(sets), sets[0]["commands"][0]) == (1, first_command)


def test_sets_option_selects_sets_by_number() -> None:
    sets = parse(COURSE_SETS_FILE.read_bytes())
    assert [test_set.number for test_set in select_sets(sets, " 3, 1")] == [1, 3]
    assert select_sets(sets, "") == sets
    for invalid_selection in ("1,11", "one", "1;2"):
        with pytest.raises(UsageError, match="--sets: "):
            select_sets(sets, invalid_selection)


def test_reads_omitted_from_the_table_are_summarized_as_succeeded(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tables, "show_performance", lambda *_: None)
    reads = [CommandResult("(1)", "linearizable", "read", "ok")] * 50
    report = SetReport(set=1, live=[1], commands=reads, balances={}, views=[], performance={}, notes=[])
    tables.show_set(table_console(), report)
    assert "and 30 more that succeeded" in capsys.readouterr().out
