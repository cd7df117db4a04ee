"""Whose answer a link is, what it earns, and where the points go in a gradebook."""

import io
import tracemalloc
import zipfile
from itertools import permutations

import msgspec
import pytest

from consensus.course.mark import gradebook
from consensus.course.mark.export import Choices, read_export
from consensus.course.mark.marking import mark
from consensus.files import NoTextError
from consensus.sandbox.exercises.files import built_in
from consensus.sandbox.shape import RefusedError
from tests.course.mark.test_marking import EXERCISE, RIGHT, SANDBOX, TASK, WRONG, table_of

SHEET = [EXERCISE, msgspec.structs.replace(built_in()["old-balance"], points=10)]
IDLE = f"{SANDBOX}#exercise=old-balance&moves=pay+1+1-2+5"
OTHER = f"{IDLE},2,peek+2+1"
A, B = "a@example.org", "b@example.org"
NOON = "2030-01-01 12:00"


def marked(data, **choices):
    return mark(SHEET, read_export(data, Choices(**choices)))


def csv_of(headings, *rows):
    return table_of(headings.split(","), *rows).encode()


def zip_of(files):
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return data.getvalue()


def points_of(marks):
    return sorted((student.name, student.points) for student in marks.students)


TABLES = {
    "shuffled": (
        "Username,Answer 1,Answer 2",
        [("a", RIGHT, OTHER), ("b", OTHER, WRONG)],
        [("a", 11), ("b", 10.5)],
        "",
    ),
    "a row for each question": (
        "Username,Question ID,Answer",
        [("a", 1, RIGHT), ("a", 2, OTHER), ("b", 1, "")],
        [("a", 11), ("b", 0)],
        "",
    ),
    "the best attempt": ("Email,Link", [(A, WRONG), (A, RIGHT), (A, "-")], [(A, 1)], ""),
    "the start, and a move that is not allowed": (
        "Name,Link",
        [("a", IDLE), ("b", f"{OTHER},kill+1"), ("c", f"{WRONG},x")],
        [("a", 0), ("b", 0), ("c", 0)],
        "",
    ),
    "the teacher's columns": (
        "Name,Question 1,Response 1,Right answer 1,Feedback comments",
        [("a", OTHER, WRONG, RIGHT, ""), ("b", OTHER, "-", RIGHT, RIGHT)],
        [("a", 0.5), ("b", 0)],
        "",
    ),
    "answers called questions": ("Name,Question 1", [("a", RIGHT), ("b", WRONG)], [("a", 1), ("b", 0.5)], ""),
    "shuffled model answers in Finnish": (
        "Osoite,Kysymys 1,Vastaus 1,Oikea 1,Vastaus 2,Oikea 2",
        [(A, TASK, WRONG, RIGHT, "-", OTHER), (B, IDLE, "-", OTHER, RIGHT, RIGHT)],
        [(A, 0.5), (B, 1)],
        "Oikea 1",
    ),
    "an answer pasted twice": (
        "Name,First,Second",
        [("a", RIGHT, RIGHT), ("b", WRONG, OTHER)],
        [("a", 1), ("b", 10.5)],
        "best counts",
    ),
    "one student, one unknown heading": ("Name,Vastaus,Oikea", [("a", "-", RIGHT)], [("a", 1)], "Oikea"),
    "one student, a row for each question": (
        "Username,Oikea",
        [("a", RIGHT), ("a", OTHER)],
        [("a", 11)],
        "Oikea",
    ),
    "one student, one answer": ("Name,Answer", [("a", RIGHT)], [("a", 1)], ""),
    "equal answers": ("Name,Work", [("a", RIGHT), ("b", RIGHT)], [("a", 1), ("b", 1)], "model answer"),
    "equal answers beside a remark": (
        "Name,Your solution,Remarks",
        [("a", RIGHT, ""), ("b", RIGHT, TASK)],
        [("a", 1), ("b", 1)],
        "Remarks",
    ),
    "a link that may be the marker's": (
        "Name,Answer,Comments",
        [("a", "-", f"See {RIGHT}"), ("b", WRONG, "")],
        [("a", 1), ("b", 0.5)],
        "Comments",
    ),
    "an empty name": (
        "Email,Name,Your name,Link",
        [("anonymous", "", "a", RIGHT), (B, "b", "", WRONG)],
        [("a", 1), ("b", 0.5)],
        "",
    ),
    "numbered responses": (
        "ID,Alku,Loppu,Osoite,Link",
        [(1, NOON, NOON, A, RIGHT), (2, NOON, NOON, A, OTHER)],
        [(A, 11)],
        "",
    ),
    "namesakes": ("Name,ID,Link", [("a", 1, RIGHT), ("a", 2, OTHER)], [("a", 1), ("a", 10)], ""),
    "perhaps namesakes": ("Name,Link", [("a", RIGHT), ("a", OTHER)], [("a", 1), ("a", 10)], "Rows 2, 3"),
    "a mistyped number": (
        "Name,ID,Link",
        [("a", 1, RIGHT), ("b", 1, OTHER)],
        [("a", 1), ("b", 10)],
        "Rows 2, 3",
    ),
    "questions about names": (
        f"name,id,7: If your last name begins with A solve {TASK},8: Does your first name end in A?",
        [("a", 1, RIGHT, "yes"), ("b", 2, WRONG, "no")],
        [("a", 1), ("b", 0.5)],
        "",
    ),
    "a question about names beside an address": (
        "Email,If your last name begins with A paste the first link",
        [(A, RIGHT), (B, WRONG)],
        [(A, 1), (B, 0.5)],
        "",
    ),
    "questions for the name": (
        "What is your first name?,What is your last name?,Link",
        [("a", "x", RIGHT), ("b", "y", WRONG)],
        [("a x", 1), ("b y", 0.5)],
        "",
    ),
    "nobody's": ("Name,Link", [("a", RIGHT), ("", OTHER)], [("", 10), ("a", 1)], "no student"),
}


@pytest.mark.parametrize("case", TABLES)
def test_each_student_gets_their_own_points_in_any_order(case):
    headings, rows, points, notice = TABLES[case]
    for order in permutations(rows):
        marks = marked(csv_of(headings, *order))
        assert points_of(marks) == points
        assert notice in " ".join(marks.notices) and bool(marks.notices) == bool(notice)


@pytest.mark.parametrize("headings", ["Name,Vastaus,Oikea", "Name,Column 2,Column 3"])
def test_the_teacher_is_asked_if_a_link_may_be_the_model_answer(headings):
    data = csv_of(headings, ("a", WRONG, RIGHT), ("b", "", RIGHT), ("c", RIGHT, ""))
    with pytest.raises(RefusedError, match="column of links"):
        marked(data)
    assert points_of(marked(data, links="2")) == [("a", 0.5), ("b", 0), ("c", 1)]


@pytest.mark.parametrize(
    "remarks", [("", "", f"{TASK} was fun"), ("", "", WRONG), (WRONG, f"{TASK}&moves=kill+2", WRONG)]
)
def test_a_class_that_agrees_is_not_taken_for_its_teacher(remarks):
    data = csv_of("Name,Work,Anything else?", *zip("abc", [RIGHT] * 3, remarks, strict=True))
    with pytest.raises(RefusedError, match="column of links"):
        marked(data)
    assert points_of(marked(data, links="Work")) == [("a", 1), ("b", 1), ("c", 1)]


def test_every_row_has_its_own_verdict():
    marks = marked(csv_of("Email,Link", (A, WRONG), (B, OTHER), (A, RIGHT), (A, "")))
    assert {name: [(each.row, each.points) for each in rows] for name, rows in marks.attempts.items()} == {
        EXERCISE.name: [(2, 0.5), (3, 0), (4, 1), (5, 0)],
        "old-balance": [(2, 0), (3, 10), (4, 0), (5, 0)],
    }


def test_the_teacher_can_say_that_names_identify_students():
    assert points_of(marked(csv_of("Name,Link", ("a", RIGHT), ("A", OTHER)), identifier="name")) == [
        ("a", 11)
    ]


def test_an_archives_files_are_told_apart_by_their_names():
    files = {
        "Ü One_71_assignsubmission_onlinetext/onlinetext.html": f'<a href="{RIGHT}">x</a>',
        "Ü One_71_assignsubmission_file/more.txt": OTHER,
        "week/two_LATE_72_link.html": WRONG,
        "Week 3_three_attempt_2030-01-01-12-00-00.txt": OTHER,
        "four_74_123456_scan.pdf": "%PDF",
        "week_3_x.html": RIGHT,
        "__MACOSX/._x.html": "",
    }
    marks = marked(zip_of(files))
    assert dict(points_of(marks)) == {"Ü One": 11, "two": 0.5, "three": 10, "four": 0, "week_3_x.html": 1}
    unread, unclear = marks.notices
    assert "scan.pdf" in unread and "week_3_x" in unclear
    assert points_of(marked(zip_of({"a.csv": csv_of("Name,Link", ("a", RIGHT))}))) == [("a", 1)]


@pytest.mark.parametrize("name", ["export", "export.txt", "export.dat"])
def test_an_archives_only_table_is_known_by_its_content(name):
    assert points_of(marked(zip_of({name: csv_of("Name,Link", ("a", RIGHT))}))) == [("a", 1)]
    assert points_of(marked(zip_of({"b_72_123456_answer": RIGHT}))) == [("b", 1)]


@pytest.mark.parametrize(
    ("data", "name"),
    [
        (zip_of({"mimetype": "application/vnd.oasis.opendocument.spreadsheet"}), "office document"),
        (f"<!DOCTYPE html>\n<table><td>a</td><td>{RIGHT}</td></table>".encode(), "web page"),
        (f'[[{{"name": "a", "link": "{RIGHT}"}}]]'.encode(), "JSON"),
    ],
    ids=["ods", "html", "json"],
)
def test_an_export_in_another_format_is_refused_as_what_it_is(data, name):
    with pytest.raises((RefusedError, NoTextError), match=name):
        marked(data)


@pytest.mark.parametrize("title", ["Week 3", "week_3"])
def test_user_names_that_end_alike_stay_two_students(title):
    files = {f"{title}_a_x_attempt_2030-01-01.txt": RIGHT, f"{title}_b_x_attempt_2030-01-01.txt": WRONG}
    assert points_of(marked(zip_of(files))) == [("a_x", 1), ("b_x", 0.5)]


@pytest.mark.long
@pytest.mark.parametrize(
    ("make", "error"),
    [
        (lambda: b"name,link\n" + b"a\n" * 1_000_000, "20,000 rows"),
        (lambda: b"name,link\n" + b"ab," * 1_100_000, "1,000,000 cells"),
        (lambda: b"name,link" + b"," * 10_000 + b"\na" * 10_000, "2,000,000 cells"),
        (lambda: zip_of({f"{number}.html": " " * (1 << 20) for number in range(17)}), "16 MiB"),
        (lambda: zip_of({"a.csv": "", "b.csv": ""}), "one table"),
        (lambda: zip_of({"a.html": RIGHT})[:-30], "cannot be unpacked"),
    ],
)
def test_a_file_is_refused_before_it_fills_the_memory(make, error):
    data = make()
    tracemalloc.start()
    try:
        with pytest.raises((RefusedError, NoTextError), match=error):
            marked(data)
        assert tracemalloc.get_traced_memory()[1] < 40 << 20
    finally:
        tracemalloc.stop()


def filled(answers, book, column="", students=""):
    export = read_export(answers, Choices())
    marks = mark(SHEET, export)
    return gradebook.fill(gradebook.read(book, column, students, export), export, marks), marks


CLASS = csv_of("Name,ID,Email,Link", ("Ü One", 71, A, RIGHT), ("Ü Two", 72, B, WRONG))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32", "cp1252"])
@pytest.mark.parametrize(
    ("book", "cells"),
    [
        (
            'Student,ID,Week,Note\r\n  Points Possible,,11.00,\r\n"Two, Ü",72,{},=1+1\r\n"One, Ü",071,{}, x',
            ("0.5", "1"),
        ),
        (
            'Identifier\tText\tWeek\n"Participant 71"\t"a\r\n""b""\t"\t"{}"\n\nParticipant 72{}\n',
            ("1", "\t\t0.5"),
        ),
        (f"sep=;\rOsoite;Week\r{B.upper()};{{}}\rc@example.org;7\r{A};{{}}\r", ("0.5", "1")),
        ('Last name,First name,Week,Of\nOne,Ü,{},"11,00"\nTwo,Ü,{},"11,00"\n', ("1", '"0,5"')),
        ("ID,Student ID,Week\n71,72,{}\n72,73,{}\n", ("1", "0.5")),
    ],
)
def test_only_the_points_change_in_a_gradebook(book, cells, encoding):
    data, marks = filled(CLASS, book.format("", "").encode(encoding), "Week")
    assert (data, marks.gradebook.unmatched) == (book.format(*cells).encode(encoding), [])


@pytest.mark.parametrize(
    ("answers", "book"),
    [
        (CLASS, "Name,Grade\nÜ One,\nÜ One,\n"),
        (CLASS, "Name,ID,Grade\nÜ Three,71,\nÜ Two,99,\n"),
        (CLASS, "Name,Email,Grade\nÜ One,c@example.org,\n"),
        (CLASS, f"Email,ID,Grade\n{A},72,\n{B},71,\n"),
        (csv_of("Name,ID,Link", ("a", 1, RIGHT), ("a", 2, WRONG)), "Name,Grade\na,\n"),
    ],
    ids=["namesakes", "other numbers", "another address", "identifiers disagree", "one row for two"],
)
def test_a_doubtful_match_is_listed_and_not_filled_in(answers, book):
    data, marks = filled(answers, book.encode())
    assert (data.decode(), len(marks.gradebook.unmatched)) == (book, 2)


def test_a_mistyped_identifier_gives_no_points_to_a_classmate():
    answers = csv_of("Name,ID,Link", ("One", "s2", RIGHT), ("Nickname", "s3", RIGHT))
    data, marks = filled(answers, b"Name,ID,Grade\nOne,s1,\nTwo,s2,\nThree,s3,\n")
    assert data == b"Name,ID,Grade\nOne,s1,\nTwo,s2,\nThree,s3,1\n"
    assert [each.name for each in marks.gradebook.unmatched] == ["One"]


def test_a_replaced_grade_and_a_student_without_answers_are_named():
    data, marks = filled(CLASS, b"ID,Grade\n71,1.00\n72,9\n73,4\n")
    replaced, absent = marks.notices
    assert "Ü Two" in replaced and "“9”" in replaced and "73" in absent
    assert filled(CLASS, data)[0] == data == b"ID,Grade\n71,1\n72,0.5\n73,4\n"


@pytest.mark.parametrize("column", ["", "ID", "Week 4"])
def test_the_column_of_points_is_never_guessed(column):
    with pytest.raises(RefusedError, match="2 “Week 3”"):
        gradebook.read(b"ID,Week 3\n71,\n", column)


@pytest.mark.parametrize(
    "heading", ["Week 3 (4711)", "Assignment: week 3 (Real)", "Week 3 [Total Pts: 1 Score] |4711"]
)
def test_the_column_of_points_is_found_by_its_words(heading):
    book = csv_of(f"ID,Week 30,Week 3.1,Week 1 (3),{heading}", (71, "", "", "", ""))
    assert gradebook.read(book, "Week 3").column == 4


@pytest.mark.parametrize("wanted", ["Week 3", "Weak 3"])
def test_a_refusal_lists_the_headings_that_come_closest(wanted):
    book = csv_of(f"ID,{'Quiz,' * 50}Week 3 (Real),Week 3 (Percentage)", (71,))
    with pytest.raises(RefusedError, match=r": 52 “Week 3 \(Real\)”, 53 "):
        gradebook.read(book, wanted)


@pytest.mark.parametrize(
    ("answers", "book"),
    [
        (CLASS, "Identificador,Nota\nParticipante 71,{}\nParticipante 72,{}\n"),
        (CLASS, "識別子,Nota\n参加者71,{}\n参加者72,{}\n"),
        (CLASS, "Grupo,Nombre completo,Nota\n72,Ü One,{}\n71,Ü Two,{}\n"),
        (CLASS, "Prénom,Nom,Nota\nÜ,One,{}\nÜ,Two,{}\n"),
        (csv_of("Name,Link", ("Ü One", RIGHT), ("Two", WRONG)), "Prénom,Nom,Nota\nÜ,One,{}\n,Two,{}\n"),
        (csv_of("Username,Link", ("s1", RIGHT), ("s2", WRONG)), "Tunnus,Nota\ns1,{}\ns2,{}\n"),
    ],
)
def test_students_are_found_under_headings_in_any_language(answers, book):
    assert filled(answers, book.format("", "").encode(), "Nota")[0].decode() == book.format(1, 0.5)


def test_a_student_is_not_found_in_the_column_of_partners():
    answers = csv_of("Name,Email,Link", ("Ann", A, RIGHT), ("Bob", B, WRONG))
    book = f"Name,Partner,Grade\nAnn,{B},{{}}\nBob,{A},{{}}\n"
    assert filled(answers, book.format("", "").encode())[0].decode() == book.format(1, 0.5)


@pytest.mark.parametrize(
    "book",
    ["Número,Grupo,Nota\n71,72,{}\n72,71,{}\n", "Alumno,Pareja,Nota\nÜ One,Ü Two,{}\nÜ Two,Ü One,{}\n"],
)
def test_the_teacher_is_asked_if_several_columns_may_have_the_students(book):
    with pytest.raises(RefusedError, match="column of students"):
        filled(CLASS, book.format("", "").encode(), "Nota")
    assert filled(CLASS, book.format("", "").encode(), "Nota", "1")[0].decode() == book.format(1, 0.5)
