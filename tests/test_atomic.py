"""A file is replaced whole or not at all, and no draft stays."""

from pathlib import Path

import pytest

from consensus.atomic import replacing


def test_the_old_content_stays_until_the_new_is_whole(tmp_path: Path) -> None:
    (path := tmp_path / "file").write_text("old")
    with pytest.raises(KeyboardInterrupt), replacing(path, tmp_path / "draft") as draft:  # noqa: PT012
        draft.write_text("ha")
        raise KeyboardInterrupt
    assert (path.read_text(), list(tmp_path.iterdir())) == ("old", [path])
    with replacing(path, tmp_path / "draft") as draft:
        draft.write_text("new")
        assert path.read_text() == "old"
    assert (path.read_text(), list(tmp_path.iterdir())) == ("new", [path])
