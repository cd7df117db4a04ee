"""``mark``: from what course systems export, and students paste, to the table of marks."""

import argparse
import csv
import html
import io
import json
from collections import Counter
from urllib.parse import quote

import openpyxl
import pytest

from consensus.cli import mark as mark_command
from consensus.course.mark.export import Choices, read_export
from consensus.course.mark.marking import mark
from consensus.sandbox.exercises.exercise import Exercise, fragment_of
from consensus.sandbox.exercises.files import built_in
from consensus.sandbox.one_value.world import World
from consensus.sandbox.play import play
from tests.sandbox import synod
from tests.sweeps import sweep

NAME = "majority-is-not-chosen"
EXERCISE = built_in()[NAME]
SANDBOX = "https://example.org/paxos/lab/step/"
MOVES = ",".join(EXERCISE.solution).replace(" ", "+")
TASK = f"{SANDBOX}#exercise={NAME}"
RIGHT = f"{TASK}&moves={MOVES}"
WRONG = RIGHT.rpartition(",")[0]
ALONE = Exercise(
    name="alone",
    title="Without the coordinator",
    task="Let cluster 2 lock account 6, and release it although n1 is down.",
    bank="3x1",
    variant="cooperative",
    start=("pay 1 1-6.11 2",),
    allowed=("kill", "cut"),
    goal=("account 6 is locked while n1 is down", "account 6 is not locked while n1 is down"),
    solution=("cut 1-3", "kill 1"),
)


def table_of(*rows, separator=","):
    text = io.StringIO()
    csv.writer(text, delimiter=separator, lineterminator="\n").writerows(rows)
    return text.getvalue()


def marks_of(*cells, exercise=EXERCISE):
    return mark(
        [exercise], read_export(table_of(("name", "link"), *enumerate(cells)).encode(), Choices())
    ).answers


@pytest.fixture
def run(capsys):
    def run(*arguments):
        parser = argparse.ArgumentParser()
        mark_command.add_arguments(parser)
        status = mark_command.main(vars(parser.parse_args(["--exercise", NAME, *map(str, arguments)])))
        return status, *capsys.readouterr()

    return run


@pytest.mark.long
@pytest.mark.parametrize("count", sweep([100, 1_000], [100]))
def test_random_answers_get_the_verdict_of_lamports_definition(count):
    answers = synod.answers(count)
    assert Counter(answers.values()) == {
        "right": 0.4 * count,
        "near miss": 0.4 * count,
        "random": 0.2 * count,
    }
    marks = marks_of(*(f"{SANDBOX}#one=5&moves={quote(moves)}&at=end" for moves in answers))
    for moves, marked in zip(answers, marks, strict=True):
        reached = synod.conditions_reached(moves.split(","))
        assert (marked.solved, marked.reached) == (reached == 2, reached), moves


def test_an_exercise_is_marked_with_its_own_variants_and_no_others():
    moves = {"moves": ",".join(ALONE.start + ALONE.solution)}
    named, whole = {"exercise": ALONE.name} | moves, ALONE.link_fields() | moves
    links = [named, whole, whole | {"variant": ""}, named | {"variant": "cooperative,abort-on-restart"}]
    marks = marks_of(*(SANDBOX + fragment_of(each) for each in links), exercise=ALONE)
    assert [each.solved for each in marks] == [True, True, False, False]
    assert ["cooperative" in marks[2].reason, "abort-on-restart" in marks[3].reason] == [True, True]
    assert "variant=cooperative" in marks[0].link


def test_no_right_answer_is_ever_told_that_it_cannot_succeed():
    for moves in (moves for moves, kind in synod.answers(50).items() if kind == "right"):
        beats = play(EXERCISE.request(tuple(moves.split(",")))).beats
        assert (beats[-1].reached, any(beat.obstacle for beat in beats)) == (2, False)


@pytest.mark.parametrize(
    "cell",
    [
        f"Here it is ({RIGHT}). Thanks!",
        f"{RIGHT}\nThanks, S1",
        f"<{RIGHT}>",
        f"[{RIGHT}]({RIGHT})",
        f'<p dir="ltr">{html.escape(RIGHT)}&nbsp;</p><p>Done</p>',
        f'<a href="{html.escape(RIGHT)}" target="_blank">{RIGHT[:90]}...</a>',
        f"<a href='{RIGHT}'>my answer</a>",
        html.escape(f'<a href="{html.escape(RIGHT)}">mine</a>'),
        f"{RIGHT[:90]}<wbr>{RIGHT[90:]}",
        f"{RIGHT[:76]}\n{RIGHT[76:152]}\n{RIGHT[152:]}",
        f"https://safe.example.com/?url={quote(RIGHT, safe='')}&data=05%7C01",
        f"{SANDBOX}#{quote(RIGHT.partition('#')[2], safe='')}",
        RIGHT.replace("+", "%2B").replace(",", "%2C"),
        RIGHT.replace("+", " "),
        RIGHT.replace(",", "\\,") + ",the next blank",
        f"{RIGHT},{WRONG}",
        f"{RIGHT}?utm_source=course",
        f"First {WRONG} but then {RIGHT} for {TASK}",
        f"{SANDBOX}#one=5&moves={MOVES}",
        f"one=5&moves={MOVES}",
        f"{RIGHT}&at=2",
        f"{WRONG}&at=6",  # the student has pressed Play for the last Accept
    ],
)
def test_a_right_answer_is_found_however_it_is_wrapped(cell):
    (marked,) = marks_of(cell)
    assert marked.solved, marked


@pytest.mark.parametrize(
    ("cell", "reason"),
    [
        ("-", "Nothing"),
        ("I could not do it", "no link"),
        (TASK, "X is accepted"),
        (f"{WRONG}&at=end", "Y is chosen"),
        (f"{WRONG}&goal=X+is+accepted+by+3+nodes", "Y is chosen"),
        (f"{WRONG}&tried={MOVES}", "Y is chosen"),
        (f"{RIGHT}&rule=promise", "promise"),
        (f"{RIGHT}&variant=ask-peers", "variant"),
        (f"{RIGHT}&one=4", "one=4"),
        (f"{SANDBOX}#moves={MOVES}", "bank=2x3"),
        (f"{SANDBOX}#story=agreeing", "story"),
        (RIGHT.replace(NAME, "livelock"), "livelock"),
        (f"{RIGHT[:-9]}…", "cut off"),
        (TASK[:-5], "cut off"),
        (f"{SANDBOX}#exercise=", "cut off"),
        (f"{TASK}&moves=prepare+1+Y+2.3,accept+1+2.3", "“X is accepted by 3 nodes”"),
        (RIGHT[:-9], "no move"),
        (f"{TASK}&moves=%00%1B[2J%ff,²,9999999999", "no move"),
        (f"{TASK}&moves=prepare+1+X,9999999&at={'9' * 5_000}", "X is chosen"),
        (RIGHT + ",restart+1" * 50_000, "100 moves"),
        ("<a href=" * 50_000, "no link"),
    ],
    ids=lambda value: value[-20:],
)
def test_a_bad_answer_costs_only_its_own_row(cell, reason):
    before, marked, after = marks_of(RIGHT, cell, RIGHT)
    assert (before.solved, marked.solved, after.solved) == (True, False, True)
    assert reason in marked.reason and marked.reason.isprintable()


def test_a_failure_of_the_sandbox_is_reported_in_its_row(monkeypatch):
    monkeypatch.delattr(World, "crash")
    failed, after = marks_of(f"{TASK}&moves=kill+1", RIGHT)
    assert (failed.solved, "AttributeError" in failed.reason, after.solved) == (False, True, True)


def test_the_teachers_start_and_moves_count_whatever_the_link_says():
    marks = marks_of(
        "#bank=2x1&moves=pay+1+1-6+5,1,cut+1-2",
        "#bank=2x1&moves=pay+1+1-6+50&start=pay+1+1-6+50",
        "#bank=2x1&moves=pay+1+1-6+5,1,isolate+2&allowed=isolate",
        "#bank=2x1&moves=pay+1+1-6+5,1,cut+1-2,9,kill+1",
        exercise=built_in()["yes-and-abort"],
    )
    assert [(each.solved, each.reached) for each in marks] == [(True, 2), (False, 0), (False, 1), (False, 2)]
    assert "start" in marks[1].reason and "isolate 2" in marks[2].reason


def test_the_tables_links_lead_to_the_courses_sandbox_and_get_the_same_marks():
    marks = marks_of(RIGHT.replace("example.org", "example.com"), WRONG, f"{WRONG}&at=6")
    assert all(each.link.startswith(f"{SANDBOX}#") for each in marks)
    assert marks_of(*(each.link for each in marks)) == marks


EXPORTS = {
    "a quiz with two questions": table_of(
        ("Last name", "First name", "Username", "Question 1", "Response 1", "Response 2"),
        ("Ü", "1", "u1", TASK, RIGHT, RIGHT.replace(NAME, "livelock")),
        ("Ü", "2", "u2", TASK, WRONG, WRONG.replace(NAME, "livelock")),
    ).encode("utf-8-sig"),
    "the question as a heading": table_of(
        ("name", "id", f"71: Name your link.\n{TASK}", "1.0"), ("Ü 1", 1, RIGHT, 0), ("Ü 2", 2, WRONG, 0)
    ).encode(),
    "Unicode text": table_of(
        ("Username", "Last Name", "First Name", "Full Name", "Answer"),
        ("u1", "1", "Ü", "Ü 1", f"<p>{html.escape(RIGHT)}</p>\n<p>x</p>"),
        ("u2", "2", "Ü", "Ü 2", WRONG),
        separator="\t",
    ).encode("utf-16"),
    "semicolons, titles and gaps": (
        f"Course name;Paxos\r\n;\r\nName;Link\r\nÜ 1;{RIGHT}\r\n;\r\nÜ 2;{WRONG}\r\n".encode("cp1252")
    ),
    "a stated separator": f"sep=;\nName;Vorname;Antwort\nÜ;1;{RIGHT}\nÜ;2;{WRONG}".encode(),
    "no quotes": f"link,name\n{RIGHT},Ü 1\n{WRONG},Ü 2\n".encode(),
}


@pytest.mark.parametrize("form", EXPORTS)
def test_the_columns_of_an_export_are_found(run, tmp_path, form):
    (tmp_path / "a.csv").write_bytes(EXPORTS[form])
    status, out, _ = run(tmp_path / "a.csv", "--json")
    answers = [(each["name"], each["solved"]) for each in json.loads(out)["answers"]]
    assert (status, answers) == (0, [("Ü 1", True), ("Ü 2", False)])


def test_a_workbooks_links_are_read_and_its_formulas_stay_text(run, tmp_path):
    book = openpyxl.Workbook()
    for row in (("Name", "Answer"), ("=1+1", RIGHT), ("@S2", "mine"), ("S3", f'=HYPERLINK("{RIGHT}","x")')):
        book.active.append(row)
    book.active["B3"].hyperlink = RIGHT
    book.save(tmp_path / "a.xlsx")
    assert run(tmp_path / "a.xlsx", "--output", tmp_path / "marks.csv")[:2] == (0, "")
    rows = csv.DictReader((tmp_path / "marks.csv").read_text("utf-8-sig").splitlines())
    assert [(row["name"], row["solved"]) for row in rows] == [
        ("'=1+1", "yes"),
        ("'@S2", "yes"),
        ("S3", "yes"),
    ]


def test_options_name_the_columns_that_cannot_be_told(run, tmp_path):
    file = tmp_path / "a.csv"
    file.write_text(table_of(("Who", "Draft", "Final"), ("007", WRONG, RIGHT)))
    assert "column of names" in run(file)[2]
    assert "--link-column" in run(file, "--name-column", "who")[2]
    _, out, _ = run(file, "--name-column", "who", "--link-column", 3, "--link-column", "draft", "--json")
    assert json.loads(out)["link_columns"] == ["Draft", "Final"]
    _, out, _ = run(file, "--name-column", "who", "--link-column", 3, "--playground", "https://example.com/p")
    assert out.splitlines()[1].startswith("2,007,yes,2,2,6,") and "https://example.com/p/lab/step/#" in out


@pytest.mark.parametrize(
    "text",
    ["", "name,link\n", "name,link\nS1,none", f'S1,"{RIGHT}"', f'name,link\nS1,"{RIGHT}\nS2,x', "%PDF"],
)
def test_a_file_that_is_no_table_of_answers_is_refused_in_one_line(run, tmp_path, text):
    (tmp_path / "a.csv").write_text(text)
    status, out, error = run(tmp_path / "a.csv")
    assert (status, out, error.count("\n")) == (2, "", 1)
    assert "a.csv" in error


def test_a_teachers_file_is_checked_and_its_link_can_be_answered(run, tmp_path):
    entry = "- {name: %s, title: T, task: Do., one: 3, goal: n2 is down, hints: [Psst], solution: [kill 2]}\n"
    file, answers = tmp_path / "mine.yaml", tmp_path / "a.csv"
    file.write_text(entry % "first" + entry % "second")
    link = run("--exercise", file)[1].splitlines()[-1]
    assert "Psst" not in link and "kill" not in link
    answers.write_text(table_of(("name", "link"), ("S1", f"{link}&moves=kill+2")))
    assert run("--exercise", file, answers)[1].splitlines()[1].startswith("2,S1,1,0,1,")
    assert "no exercise third" in run("--exercise", f"{file}:first,third", answers)[2]
    assert "1 of 1" in run("--exercise", f"{file}:second", answers)[2]
    assert run("--exercise", f"{file}:second", answers, "--output", answers)[0] == 2


@pytest.mark.parametrize(
    ("goal", "warnings"),
    [
        ("account 1's move has flipped, account 1 is not in cluster 1", 1),
        ("account 1's move has flipped and account 1 is not in cluster 1", 0),
        ("account 1 is frozen, account 1's move has flipped", 0),
    ],
)
def test_a_teacher_is_warned_of_an_order_that_the_solution_does_not_show(run, tmp_path, goal, warnings):
    file = tmp_path / "mine.yaml"
    file.write_text(f"{{name: mine, title: T, task: Do., bank: 2x1, goal: [{goal}], solution: [move 1 2]}}")
    status, _, errors = run("--exercise", file)
    assert (status, errors.count("same instant")) == (0, warnings)


def test_nothing_is_written_while_the_column_of_answers_is_in_doubt(run, tmp_path):
    answers, book, filled = (tmp_path / name for name in ("a.csv", "book.csv", "filled.csv"))
    answers.write_text(table_of(("name", "work", "remark"), ("S1", RIGHT, ""), ("S2", RIGHT, TASK)))
    book.write_text("name,Grade\nS1,\nS2,\n")
    status, out, error = run(answers, "--gradebook", book, "--gradebook-output", filled)
    assert (status, out, "--link-column" in error, filled.exists()) == (2, "", True, False)


def test_the_command_fills_in_a_copy_of_the_gradebook(run, tmp_path):
    answers, book, filled = (tmp_path / name for name in ("a.csv", "book.csv", "filled.csv"))
    answers.write_text(table_of(("name", "id", "link"), ("S1", "007", RIGHT), ("S2", "008", WRONG)))
    book.write_text("ID number,Grade\n007,\n")
    for wrong in ([], ["--gradebook-output", book], ["--gradebook-output", filled, "--output", filled]):
        assert run(answers, "--gradebook", book, *wrong)[0] == 2
    status, out, error = run(answers, "--gradebook", book, "--gradebook-output", filled, "--json")
    assert (status, filled.read_text()) == (0, "ID number,Grade\n007,1\n")
    result = json.loads(out)
    assert (result["exercise"], result["name_columns"], result["link_column"]) == (NAME, ["name"], "link")
    assert [each["name"] for each in result["gradebook"]["unmatched"]] == ["S2"] and "S2 (008)" in error
    assert run(answers)[1].splitlines()[1].endswith(",1,007")
