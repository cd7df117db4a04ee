"""Setting up and testing on machines that lack something."""

import shutil
import subprocess
import sys

import pytest

from tests import programs, short_run
from tests.programs import ROOT


def write_program(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def test_the_lists_of_the_short_run_name_tests_that_exist():
    for entry in (*short_run.FAST, *short_run.SLOW):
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


def set_up(tmp_path, pythons, system="Linux x86_64"):
    """Run ``setup.sh venv`` on a machine that has only ``pythons``, a version for each command."""
    (tmp_path / "scripts").mkdir()
    for name in ("scripts/setup.sh", "scripts/paxos-bank", ".python-version"):
        shutil.copy(ROOT / name, tmp_path / name)
    write_program(tmp_path / "bin/uname", f"echo {system}")
    for name in ("dirname", "grep", "install", "mkdir", "rm"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))
    for name, version in pythons.items():
        pretence = f"import sys; sys.version_info, sys.executable = {version}, '{tmp_path / name}'"
        make_venv = '[ "$1" = -m ] && mkdir -p .venv/bin && echo $0 >.venv/maker && exit'
        write_program(tmp_path / name, f'{make_venv}\nexec {sys.executable} -Sc "{pretence}; $2"')
    command = [shutil.which("bash"), tmp_path / "scripts/setup.sh", "venv"]
    environment = {"PATH": tmp_path / "bin"}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    ("pythons", "chosen"),
    [
        ({"bin/python3": (3, 15), "bin/python3.14": (3, 14)}, "python3.14"),
        ({"bin/python3": (3, 11), "bin/python3.9": (3, 9), "bin/python3.16": (3, 16)}, "python3.16"),
        ({"bin/python3": (3, 15), ".venv/bin/python": (3, 11)}, "python3"),
    ],
)
def test_setup_takes_the_projects_python_or_else_a_later_one(tmp_path, pythons, chosen):
    result = set_up(tmp_path, pythons)
    assert result.returncode == 0, result.stderr
    assert (tmp_path / ".venv/maker").read_text() == f"{tmp_path}/bin/{chosen}\n"
    assert not (tmp_path / ".venv/bin/python").exists()


@pytest.mark.parametrize(
    ("system", "advice"), [("Linux x86_64", "Python 3.14 or later"), ("MINGW64_NT x86_64", "WSL 2")]
)
def test_setup_explains_a_machine_that_it_cannot_use_and_keeps_its_environment(tmp_path, system, advice):
    result = set_up(tmp_path, {"bin/python3": (3, 13), ".venv/bin/python": (3, 13)}, system)
    assert result.returncode == 2 and advice in result.stderr.splitlines()[-1], result.stderr
    assert (tmp_path / ".venv/bin/python").exists()
