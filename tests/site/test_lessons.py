"""A lesson is a scenario that a user supplies as a YAML file. It can be uploaded, opened and deleted."""

from pathlib import Path
from typing import Any

import pytest

from bankweb.lab import service
from consensus.scenarios.scenario import LESSON
from tests.site.fakes import Answer, Site

LESSON_YAML = LESSON.read_text(encoding="utf-8")


@pytest.fixture(autouse=True)
def folder(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """A separate lessons folder for each test."""
    monkeypatch.setattr("bankweb.lab.lessons._folder", lambda: tmp_path / "lessons")
    return tmp_path / "lessons"


async def upload_lesson(site: Site, name: str, text: str) -> Answer:
    """Upload a file as the lab's form does, and return the page to which the site redirects."""
    await site.get("/reset/", token=None)  # sets the CSRF cookie
    csrf_token = next(value for key, value in site.cookies.items() if "csrf" in key)
    parts = [
        f'--x\r\nContent-Disposition: form-data; name="csrfmiddlewaretoken"\r\n\r\n{csrf_token}\r\n',
        f'--x\r\nContent-Disposition: form-data; name="lesson"; filename="{name}"\r\n\r\n{text}\r\n--x--\r\n',
    ]
    headers = {"content-type": "multipart/form-data; boundary=x"}
    answer = await site.request("POST", "/lab/lessons/", "".join(parts).encode(), headers, token=None)
    assert answer.status == 302, answer.text
    return await site.get(answer.headers["location"], token=None)


async def test_lesson_is_uploaded_opened_by_its_link_and_deleted(site: Site, folder: Path) -> None:
    await site.sign_in()
    page = await upload_lesson(
        site, "My Lesson.yaml", LESSON_YAML.replace("One node dies", "One <b>node</b> dies")
    )
    assert "One &lt;b&gt;node&lt;/b&gt; dies" in page.text and "4 steps, 2 questions" in page.text
    assert "{follower of 1}" not in page.text
    assert (await site.get("/lab/scenarios/my-lesson/", token=None)).status == 200
    assert '/lab/scenarios/my-lesson/"' in (await site.get("/lab/scenarios/", token=None)).text
    scenario_rows = (await site.get("/api/scenarios/")).json["results"]
    assert scenario_rows[-1]["name"] == "my-lesson" and len(scenario_rows[-1]["steps"]) == 5
    await site.form("/lab/lessons/my-lesson/delete/")
    assert (await site.get("/lab/scenarios/my-lesson/", token=None)).status == 404
    assert not list(folder.iterdir())


@pytest.mark.parametrize(
    ("name", "text", "hint"),
    [
        ("a.yaml", LESSON_YAML.replace("to: 12", "too: 12"), "a.yaml, line 5: unknown field &#x27;too&#x27;"),
        ("kill-the-leader.yaml", LESSON_YAML, "rename the file"),
        ("?.yaml", LESSON_YAML, "letters or digits"),
    ],
)
async def test_invalid_upload_is_refused_with_a_hint(
    site: Site, folder: Path, name: str, text: str, hint: str
) -> None:
    await site.sign_in()
    assert hint in (await upload_lesson(site, name, text)).text
    assert not folder.exists()


async def test_invalid_file_in_the_lessons_folder_is_listed_with_its_error(site: Site, folder: Path) -> None:
    folder.mkdir()
    (folder / "mine.yaml").write_text("title: T\nsteps: 5\n", encoding="utf-8")
    await site.sign_in()
    assert "mine.yaml, line 1: a scenario needs" in (await site.get("/lab/scenarios/", token=None)).text
    answer = await site.post("/api/scenarios/", {"name": "mine"})
    assert answer.status == 409 and "mine.yaml, line 1" in answer.json["detail"]
    assert (await site.post("/api/scenarios/", {"name": "../lessons/mine"})).status == 400


def test_progress_points_to_the_first_step_of_the_latest_click() -> None:
    run_progress: dict[str, Any] = {}
    # After each "waits" line, the scenario waits for a click. The second click runs steps 1 and 2.
    lines = [
        {"prepares": "A bank starts."},
        {"waits": {"step": 0, "of": 3}}, {"begins": "a"}, {"step": 0},
        {"waits": {"step": 1, "of": 3}}, {"begins": "b"}, {"step": 1}, {"begins": "c"}, {"step": 2},
        {"answer": "n2"}, {"waits": {"step": 3, "of": 4}},
    ]  # fmt: skip
    for line in lines:
        run_progress = service.apply_line(run_progress, line)
    assert run_progress["steps"][run_progress["first"] :] == [1, 2]
    assert run_progress["waits"]["step"] == 3 and run_progress["answers"] == ["n2"]
