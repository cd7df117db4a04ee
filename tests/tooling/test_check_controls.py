"""``scripts/check_controls.py`` lists the page controls (buttons, links, fields) that no browser test used.

It merges the reports of all test processes. Each report lists the controls that were seen and used.
"""

import json
from pathlib import Path

import pytest

from scripts import check_controls


def write_report(folder: Path, name: str, seen: list[str], used: list[str]) -> None:
    (folder / f"{name}.json").write_text(json.dumps({"seen": seen, "used": used}), encoding="utf-8")


def test_control_seen_in_one_process_may_be_used_in_another(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write_report(tmp_path, "1", seen=["/lab/ verify: field seed", "/lab/ verify: button “Start”"], used=[])
    write_report(tmp_path, "2", seen=["/lab/ verify: button “Start”"], used=["/lab/ verify: button “Start”"])
    assert check_controls.main(str(tmp_path)) == 1
    assert "no test uses  /lab/ verify: field seed\n" in capsys.readouterr().out
    write_report(tmp_path, "3", seen=[], used=["/lab/ verify: field seed"])
    assert check_controls.main(str(tmp_path)) == 0


def test_exception_pattern_must_match_the_whole_description(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_report(tmp_path, "1", seen=["/x/ a: button “On”", "/x/ a: button “One”"], used=[])
    monkeypatch.setattr(check_controls, "EXCEPTIONS", {r"/x/ a: button “On”": "for a reason"})
    assert check_controls.unused([tmp_path / "1.json"]) == ["/x/ a: button “One”"]


def test_check_fails_without_any_report(tmp_path: Path) -> None:
    assert check_controls.main(str(tmp_path)) == 1
