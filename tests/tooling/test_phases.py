"""Checks docs/phases.md, whose table maps each phase of the university course to code and tests."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
QUOTED_PATH = re.compile(r"`((?:consensus|tests)/[\w/.]+)`")


def missing_paths(text: str) -> list[str]:
    return [path for path in QUOTED_PATH.findall(text) if not (ROOT / path).exists()]


def test_all_nine_phases_are_filled_in_and_every_path_exists() -> None:
    text = (ROOT / "docs" / "phases.md").read_text(encoding="utf-8")
    rows = [line for line in text.splitlines() if re.match(r"\| \d\. ", line)]
    assert len(rows) == 9
    for row in rows:
        code, page, command, tests = (cell.strip() for cell in row.split("|")[2:6])
        assert QUOTED_PATH.search(code) and page and command and QUOTED_PATH.search(tests), row
    assert missing_paths(text) == []
    assert missing_paths("`consensus/nowhere.py`") == ["consensus/nowhere.py"]
