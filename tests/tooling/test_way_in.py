"""Setting up and testing on machines that lack something."""

import os
import shutil
import subprocess
import sys

import pytest

from scripts import test_summary as summary
from tests import programs, short_run
from tests.programs import ROOT


def write_program(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def test_the_lists_of_the_short_run_name_tests_that_exist():
    for entry in (*short_run.INCLUDED, *short_run.EXCLUDED):
        path, _, function = entry.partition("[")[0].partition("::")
        file = ROOT / "tests" / path
        assert file.is_dir() or f"def {function}" in file.read_text(encoding="utf-8"), entry


def test_a_browser_is_found_on_the_path_in_playwrights_folder_and_by_the_setting(tmp_path, monkeypatch):
    monkeypatch.setattr(programs, "BROWSERS", [name for name in programs.BROWSERS if name[0] != "/"])
    for name, value in {"PATH": tmp_path, "HOME": tmp_path, "CHROMIUM": ""}.items():
        monkeypatch.setenv(name, str(value))
    write_program(tmp_path / "chromium-browser", "exit 1")
    assert programs.find_browser() is None
    assert write_program(tmp_path / "google-chrome") == programs.find_browser()
    downloaded = tmp_path / ".cache/ms-playwright/chromium_headless_shell-1/linux/chrome-headless-shell"
    assert write_program(downloaded) == programs.find_browser()
    monkeypatch.setenv("CHROMIUM", str(tmp_path / "my browser"))
    with pytest.raises(FileNotFoundError, match="my browser"):
        programs.find_browser()
    assert write_program(tmp_path / "my browser") == programs.find_browser()


@pytest.mark.parametrize(("ci", "outcome"), [("", pytest.skip.Exception), ("true", pytest.fail.Exception)])
def test_a_missing_program_is_a_failure_only_in_ci(monkeypatch, ci, outcome):
    monkeypatch.setenv("CI", ci)
    with pytest.raises(BaseException, match="install it") as raised:
        programs.skip_or_fail("install it")
    assert raised.type is outcome


def test_the_summary_names_the_slowest_tests_and_ends_with_the_skips(tmp_path, capsys):
    cases = '<testcase name="quick" time="2"/><testcase name="tardy" time="10"/>'
    cases += '<testcase><skipped message="get a browser"/></testcase>' * 2
    (tmp_path / "fast.xml").write_text(f'<testsuite tests="4" skipped="2">{cases}</testsuite>')
    (tmp_path / "javascript.skipped").write_text("get Node.js\n")
    assert summary.main(str(tmp_path), "12") == 0
    output = capsys.readouterr().out
    parts = ["tardy", "quick", "get Node.js", "2 tests: get a browser", "2 passed, 2 skipped"]
    assert sorted(parts, key=output.index) == parts


@pytest.mark.parametrize(("system", "advice"), [("Darwin x86_64", "3.13"), ("MINGW64_NT x86_64", "WSL 2")])
def test_setup_explains_a_machine_that_it_cannot_use(tmp_path, system, advice):
    (tmp_path / "scripts").mkdir()
    script = shutil.copy(ROOT / "scripts" / "setup.sh", tmp_path / "scripts")
    write_program(tmp_path / "uname", f"echo {system}")
    (tmp_path / "dirname").symlink_to(shutil.which("dirname"))
    (tmp_path / "sitecustomize.py").write_text(
        "import platform, sys\n"
        "platform.system, platform.machine, sys.version_info = lambda: 'Darwin', lambda: 'x86_64', (3, 14, 0)"
    )
    environment = {**os.environ, "PATH": tmp_path, "PYTHONPATH": tmp_path, "PYTHON": sys.executable}
    command = [shutil.which("bash"), script, "venv"]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert result.returncode == 2 and advice in result.stderr.splitlines()[-1], result.stderr
