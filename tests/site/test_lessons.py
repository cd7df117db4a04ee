"""Lessons: added, listed with their mistakes, opened by their link, run from their file, deleted."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from bankweb.lab import progress
from consensus.scenarios.scenario import LESSON
from tests.site.fakes import Answer, Site

TEXT = LESSON.read_text(encoding="utf-8")


@pytest.fixture(autouse=True)
def folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Of the lessons, of this test alone."""
    monkeypatch.setattr("bankweb.lab.lessons._folder", lambda: tmp_path / "lessons")
    return tmp_path / "lessons"


async def add(site: Site, name: str, text: str) -> Answer:
    """Send a file as the form of the lab does; returns the page that follows."""
    await site.get("/reset/", token=None)  # gives the CSRF cookie
    token = next(value for key, value in site.cookies.items() if "csrf" in key)
    parts = [
        f'--x\r\nContent-Disposition: form-data; name="csrfmiddlewaretoken"\r\n\r\n{token}\r\n',
        f'--x\r\nContent-Disposition: form-data; name="lesson"; filename="{name}"\r\n\r\n{text}\r\n--x--\r\n',
    ]
    headers = {"content-type": "multipart/form-data; boundary=x"}
    answer = await site.request("POST", "/lab/lessons/", "".join(parts).encode(), headers, token=None)
    assert answer.status == 302, answer.text
    return await site.get(answer.headers["location"], token=None)


async def test_a_lesson_is_added_opened_by_its_link_and_deleted(site: Site, folder: Path) -> None:
    await site.sign_in()
    page = await add(site, "My Lesson.yaml", TEXT.replace("One node dies", "One <b>node</b> dies"))
    assert "One &lt;b&gt;node&lt;/b&gt; dies" in page.text and "5 steps, 2 questions" in page.text
    assert "{follower of 1}" not in page.text
    assert (await site.get("/lab/scenarios/my-lesson/", token=None)).status == 200
    assert '/lab/scenarios/my-lesson/"' in (await site.get("/lab/", token=None)).text
    listed = (await site.get("/api/scenarios/")).json["results"]
    assert listed[-1]["name"] == "my-lesson" and len(listed[-1]["steps"]) == 5
    await site.form("/lab/lessons/my-lesson/delete/")
    assert (await site.get("/lab/scenarios/my-lesson/", token=None)).status == 404
    assert not list(folder.iterdir())


@pytest.mark.parametrize(
    ("name", "text", "words"),
    [
        ("a.yaml", TEXT.replace("to: 12", "too: 12"), "a.yaml, line 5: unknown field &#x27;too&#x27;"),
        ("kill-the-leader.yaml", TEXT, "rename the file"),
        ("?.yaml", TEXT, "letters or digits"),
    ],
)
async def test_a_file_that_is_no_lesson_is_refused_with_the_way_out(
    site: Site, folder: Path, name: str, text: str, words: str
) -> None:
    await site.sign_in()
    assert words in (await add(site, name, text)).text
    assert not folder.exists()


async def test_a_file_in_the_folder_that_is_wrong_is_listed_with_its_mistake(
    site: Site, folder: Path
) -> None:
    folder.mkdir()
    (folder / "mine.yaml").write_text("title: T\nsteps: 5\n", encoding="utf-8")
    await site.sign_in()
    assert "mine.yaml, line 1: a scenario needs" in (await site.get("/lab/", token=None)).text
    answer = await site.post("/api/scenarios/", {"name": "mine"})
    assert answer.status == 409 and "mine.yaml, line 1" in answer.json["detail"]
    assert (await site.post("/api/scenarios/", {"name": "../lessons/mine"})).status == 400


def test_the_steps_of_the_last_click_are_the_latest() -> None:
    told: dict[str, Any] = {}
    lines = [
        {"prepares": "A bank starts."},
        {"waits": {"step": 0, "of": 3}}, {"begins": "a"}, {"step": 0},
        {"waits": {"step": 1, "of": 3}}, {"begins": "b"}, {"step": 1}, {"begins": "c"}, {"step": 2},
        {"answer": "n2"}, {"waits": {"step": 3, "of": 4}},
    ]  # fmt: skip
    for line in lines:
        told = progress.apply_line(told, line)
    assert told["steps"][told["first"] :] == [1, 2]
    assert told["waits"]["step"] == 3 and told["answers"] == ["n2"]
