"""What the manual is built from, and when. tests/browser/test_playground.py reads the result."""

import os
import subprocess
import sys
from contextlib import suppress
from unittest import mock

import psutil
import pytest

from bankweb.manual import build, diagrams
from consensus import project
from scripts import options
from tests.waiting import until_blocking

SITE = """
import asyncio, sys
from django.conf import settings
from bankweb.manual import views
settings.configure(BASE_DIR=".")
sys.exit(asyncio.run(views._build(sys.argv[1])))
"""
ENDLESS_GENERATOR = "import pathlib, time; pathlib.Path(__file__).with_name('begun').touch(); time.sleep(600)"


def test_each_diagram_has_its_picture():
    docs = project.folder() / "docs"
    text = "".join(page.read_text("utf-8") for page in docs.rglob("*.md"))
    wanted = {docs / diagrams.picture_of(source) for source in diagrams.FENCE.findall(text)}
    assert wanted == set((docs / diagrams.FOLDER).glob("*.svg")), "run make diagrams"


@pytest.mark.long
def test_the_reference_of_options_is_that_of_the_parsers():
    assert options.TARGET.read_text("utf-8") == options.page(), "run scripts/options.py"


def test_it_is_built_again_only_after_a_change_or_a_failure(tmp_path, monkeypatch):
    out, page = tmp_path / "manual", tmp_path / "docs" / "index.md"
    page.parent.mkdir()
    generator = mock.Mock(side_effect=lambda *_: (out / "index.html").touch())
    monkeypatch.setattr(project, "folder", lambda: tmp_path)
    monkeypatch.setattr(build, "_generate", generator)

    def builds_after(text):
        page.write_text(text)
        build.build(out, strict=True)
        return generator.call_count

    assert [builds_after(text) for text in "aabb"] == [1, 1, 2, 2]
    with (
        mock.patch.object(build, "_generate", side_effect=OSError("full")),
        pytest.raises(OSError, match="full"),
    ):
        builds_after("c")
    assert builds_after("b") == 3


@pytest.mark.long
def test_the_build_ends_with_a_killed_site_and_the_next_one_deletes_its_draft(tmp_path, monkeypatch):
    (tmp_path / "zensical.py").write_text(ENDLESS_GENERATOR)
    out, environment = tmp_path / "manual", os.environ | {"PYTHONPATH": str(tmp_path)}
    with subprocess.Popen(
        [sys.executable, "-c", SITE, tmp_path], cwd=project.folder(), env=environment
    ) as site:
        try:
            until_blocking((tmp_path / "begun").exists, "the generator runs", timeout_s=90)
            builders = psutil.Process(site.pid).children(recursive=True)
        finally:
            site.kill()
    try:
        until_blocking(lambda: all(map(has_ended, builders)), "the build has ended")
    finally:
        for builder in builders:
            with suppress(psutil.NoSuchProcess):
                builder.kill()
    assert len(list(out.iterdir())) == 2
    monkeypatch.setattr(build, "_generate", mock.Mock())
    build.build(out, strict=True)
    assert [file.name for file in out.iterdir()] == [build.STAMP]


def has_ended(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def test_a_folder_of_other_files_is_not_emptied(tmp_path):
    (tmp_path / "notes.txt").touch()
    with pytest.raises(SystemExit, match="other files"):
        build.build(tmp_path, strict=True)


def test_a_package_copies_the_pages_that_it_came_with(tmp_path, monkeypatch):
    shipped, out = tmp_path / "shipped", tmp_path / "manual"
    monkeypatch.setattr(build, "SHIPPED", shipped)
    for folder, page in ((shipped, "index.html"), (out, "howto/removed.html")):
        (folder / page).parent.mkdir(parents=True)
        (folder / page).touch()
        (folder / build.STAMP).write_text(page)
    build.build(out, strict=True)
    assert {file.name: file.read_text() for file in out.iterdir()} == {
        "index.html": "",
        build.STAMP: "index.html",
    }


@pytest.mark.long
@pytest.mark.parametrize("link", ["missing.md", "../missing.py", "index.md#missing"])
def test_a_broken_link_fails_the_build(tmp_path, monkeypatch, capfd, link):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "index.md").write_text(f"# Contents\n\nSee [this]({link}).\n")
    (tmp_path / "docs" / "contents.md").write_text("# All other pages\n")
    (tmp_path / "static").symlink_to(project.folder() / "static")
    monkeypatch.setattr(project, "folder", lambda: tmp_path)
    with pytest.raises(SystemExit, match=r"^1$"):
        build.build(tmp_path / "manual", strict=True)
    assert "does not exist" in capfd.readouterr().err
