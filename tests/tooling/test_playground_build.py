"""What the playground's build takes from a teacher, and what it refuses."""

import random

import pytest
from crc32c import crc32c

from playground.build import build
from playground.shelf import own_stories
from playground.tools import BuildError
from playground.wasm import crc32c as stand_in
from tests.programs import require_nodejs

STORY = "- {name: mine, title: Mine, about: '', bank: 1x3, moves: [kill 1], card: 2, %s}"


@pytest.mark.long
def test_a_story_in_yaml_and_its_link_are_the_same_story(tmp_path):
    require_nodejs()
    question = "{ask: 'Who?', choices: [n2, n3], answer: 1, why: ['', 'It is first.']}"
    words = f"captions: {{1: 'Tot & <b>, 50 %'}}, questions: {{1: {question}}}"
    (tmp_path / "mine.yaml").write_text(STORY % words)
    (written,) = own_stories(tmp_path / "mine.yaml")
    (tmp_path / "mine.txt").write_text(f"\ufeff\r\nhttp://127.0.0.1:8000/lab/step/{written['link']}&at=2\r\n")
    assert own_stories(tmp_path / "mine.txt") == [written | {"name": "own-mine"}]
    assert own_stories((tmp_path / "mine.yaml").rename(tmp_path / "mine.yaml.txt")) == [written]


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "text", "reason"),
    [
        ("a.txt", "", "no story"),
        ("a.txt", "#title=A\nDear students", "line 2"),
        ("a.txt", "#title=A&moves=kill+99", "99"),
        ("a.txt", "#title=A&mov", "line 1: This link is damaged"),
        ("a.yaml", "- [", "line 1"),
        ("a.yaml", STORY % "colour: red", "colour"),
        ("a.yaml", STORY % "captions: {200: Late}", "no beat 200"),
        ("a.yaml", STORY % "questions: {1: {ask: A, choices: [x, z], answer: 0, why: [So]}}", "2 choices"),
        ("a.yaml", STORY % "questions: {1: {ask: 'A|B', choices: [x], answer: 0}}", "questions"),
    ],
)
def test_a_bad_file_of_stories_is_refused_with_its_name(tmp_path, name, text, reason):
    require_nodejs()
    (tmp_path / name).write_text(text)
    with pytest.raises(BuildError, match=f"(?s){name}: .*{reason}"):
        own_stories(tmp_path / name)


def test_missing_nodejs_is_not_blamed_on_the_file(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "mine.txt").write_text("#title=A")
    with pytest.raises(BuildError, match="needs Node"):
        own_stories(tmp_path / "mine.txt")


def test_a_folder_of_other_files_is_not_replaced(tmp_path):
    (tmp_path / "index.html").write_text("my course")
    with pytest.raises(BuildError, match="other files"):
        build(tmp_path)
    assert (tmp_path / "index.html").read_text() == "my course"


def test_the_stand_in_computes_the_checksums_of_crc32c():
    data = random.Random(1).randbytes(1_000)
    assert stand_in.crc32c(memoryview(data), stand_in.crc32c(b"seed")) == crc32c(data, crc32c(b"seed"))
