"""When the manual is built. tests/browser/test_playground.py reads the result."""

from __future__ import annotations

from unittest import mock

import pytest

from bankweb.manual import build, diagrams
from consensus import project


def test_each_diagram_has_its_picture():
    docs = project.folder() / "docs"
    text = "".join(page.read_text("utf-8") for page in docs.rglob("*.md"))
    wanted = {docs / diagrams.picture_of(source) for source in diagrams.FENCE.findall(text)}
    assert wanted == set((docs / diagrams.FOLDER).glob("*.svg")), "run make diagrams"


def test_it_is_built_again_only_after_a_change_or_a_failure(tmp_path, monkeypatch):
    out, page = tmp_path / "manual", tmp_path / "docs" / "index.md"
    page.parent.mkdir()
    mkdocs = mock.Mock(side_effect=lambda *_: (out / "index.html").touch())
    monkeypatch.setattr(project, "folder", lambda: tmp_path)
    monkeypatch.setattr(build, "_run_mkdocs", mkdocs)

    def builds_after(text):
        page.write_text(text)
        build.build(out, strict=True)
        return mkdocs.call_count

    assert [builds_after(text) for text in "aabb"] == [1, 1, 2, 2]
    with (
        mock.patch.object(build, "_run_mkdocs", side_effect=OSError("full")),
        pytest.raises(OSError, match="full"),
    ):
        builds_after("c")
    assert builds_after("b") == 3


def test_a_folder_of_other_files_is_not_emptied(tmp_path):
    (tmp_path / "notes.txt").touch()
    with pytest.raises(SystemExit, match="other files"):
        build.build(tmp_path, strict=True)
