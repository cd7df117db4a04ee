"""Six students hand in a sheet on cooperative termination, a migration and a pass of FM."""

import csv
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.sandbox.exercises.exercise import fragment_of
from tests.course.mark.test_marking import table_of

ROOT = Path(__file__).parents[3]
COURSE = "https://example.org/paxos/"
SHEET = """
- name: released
  title: Released without the coordinator
  task: Let n1 be down while account 6 is locked. Then get that lock released, although n1 stays down.
  bank: 3x1
  variant: cooperative
  start: [pay 1 1-6.11 2]
  allowed: [kill 1, drop, cut]
  goal: [account 6 is locked and n1 is down, account 6 is not locked while n1 is down]
  solution: [drop 1-3 TxPrepare, 1, kill 1]
  points: 2
  homework: true
- name: interrupted
  title: An interrupted move
  task: Crash n1 between the freeze and the flip of account 1, and let the move finish all the same.
  bank: 2x1
  start: [move 1 2]
  allowed: [kill, restart]
  goal: [n1 crashes while account 1 is frozen, account 1's move has finished]
  solution: [kill 1, restart 1]
  points: 4
  homework: true
- name: by-the-book
  title: A pass by the book
  task: Make a pass of FM in which a cluster may hold four accounts, and keep the best prefix.
  nets: A-Fx2,B-C-E,B-D,B-Fx3,C-Ex3,E-Fx3
  sides: "000111"
  limit: 4
  goal: [3 moves are right, the pass is complete, the best prefix is kept]
  solution: [move B, move E, move A, move D, move F, move C, keep 3]
  points: 3
  homework: true
"""
NAMES = ("released", "interrupted", "by-the-book")
PASS = "move B,move E,move A,move D,move F,move C"
# Each student's moves after the start, with the points that the task gives them.
ANSWERS = {
    "the model answers": (
        ("drop 1-3 TxPrepare,1,kill 1", 2), ("kill 1,restart 1", 4), (f"{PASS},keep 3", 3)),
    "a peer knows the commit; a crash after the copy; the other tie": (
        ("3,drop 1-2 TxDecision,kill 1", 2), ("1,restart 1", 4),
        ("move B,move E,move F,move A,move D,move C,keep 3", 3)),
    "all are in doubt; n1 stays down; stops at the first dip": (
        ("2,kill 1", 1), ("kill 1", 2), (f"{PASS},keep 1", 2)),
    "a crash after the commit; a crash after the flip; a wrong fourth move": (
        ("9,kill 1", 0), ("2,restart 1", 0), ("move B,move E,move A,move F,move C,move D,keep 3", 1)),
    "kills the participant; crashes the destination; a wrong first move": (
        ("1,kill 2", 0), ("restart 2", 0), ("move A,move F,move B,move E,move C,move D,keep 0", 0)),
    "a cut link; nothing; gives up when the cut rises": (
        ("cut 1-3,1,kill 1", 2), ("", 0), ("move B,move E,move A", 1)),
}  # fmt: skip


def export():
    pages = ("lab/step/", "lab/step/", "shards/by-hand/")
    starts = ("pay 1 1-6.11 2,", "move 1 2,", "")

    def links_of(answers):
        for name, page, start, (moves, _) in zip(NAMES, pages, starts, answers, strict=True):
            yield moves and COURSE + page + fragment_of({"exercise": name, "moves": start + moves})

    rows = [(student, *links_of(answers)) for student, answers in ANSWERS.items()]
    return table_of(("name", "Answer 1", "Answer 2", "Answer 3"), *rows)


def marked_by_the_command(folder):
    """Leaves the export in ``answers.csv``, and returns the file of the table."""
    (folder / "sheet.yaml").write_text(SHEET, encoding="utf-8")
    (folder / "answers.csv").write_text(export(), encoding="utf-8")
    options = ["--exercise", folder / "sheet.yaml", folder / "answers.csv", "--output", folder / "marks.csv"]
    subprocess.run([sys.executable, "manage.py", "mark", *options], cwd=ROOT, check=True)
    return folder / "marks.csv"


@pytest.mark.long
def test_each_answer_gets_the_points_that_its_task_promises(tmp_path):
    rows = csv.DictReader(marked_by_the_command(tmp_path).read_text(encoding="utf-8-sig").splitlines())
    assert {row["name"]: [int(row[name]) for name in NAMES] for row in rows} == {
        student: [points for _, points in answers] for student, answers in ANSWERS.items()
    }
