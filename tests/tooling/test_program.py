"""The ``paxos-bank`` program offers the bank's commands, but not Django's built-in commands."""

import os
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest

from bankweb import program
from bankweb.cli.light_command import default_data_folder
from bankweb.cli.management.commands import runbank
from consensus import project


def run_program(*arguments, folder):
    command = [sys.executable, "-c", "from bankweb.program import main; main()", *arguments]
    environment = {"PYTHONPATH": str(Path(program.__file__).parents[1]), "PATH": ""}
    return subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, check=False, timeout=60
    )


@pytest.mark.long
def test_help_lists_every_visible_command(tmp_path):
    result = run_program("--help", folder=tmp_path)
    assert result.returncode == 0, result.stderr
    names = [line.split()[0] for line in result.stdout.splitlines() if line.startswith("  ")]
    assert sorted(names) == sorted({"run", *program.commands()} - program.HIDDEN_COMMANDS)
    first_group = result.stdout.split("\n\n")[1].splitlines()[1:]
    assert len(first_group) == 5 and names[0] == "run"
    assert {"bench", "testset", "verify"} < set(names)


def test_help_imports_no_command_to_describe_it():
    code = "import sys; from bankweb.program import overview; print(overview(), *sys.modules)"
    words = subprocess.check_output([sys.executable, "-c", code], cwd=project.folder(), text=True).split()
    assert {"numba", "consensus.cli.bench.main", "consensus.node"}.isdisjoint(words)


@pytest.mark.parametrize("command", ["migrate", "shell", "nonsense"])
def test_django_and_unknown_commands_are_rejected(command, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["paxos-bank", command])
    with mock.patch.dict(os.environ), pytest.raises(SystemExit) as exit_info:
        program.main()
    assert (exit_info.value.code, capsys.readouterr().err) == (
        2, f"paxos-bank: there is no command {command}; paxos-bank --help lists them\n"
    )  # fmt: skip


def test_data_folder_is_in_the_working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "argv", ["paxos-bank", "--version"])
    with mock.patch.dict(os.environ):
        del os.environ["PAXOS_BANK_DATA"]
        program.main()
        assert default_data_folder() == tmp_path / "var"


def test_project_folder_contains_the_bundled_files():
    names = {path.name for path in project.folder().iterdir()}
    assert {"manage.py", "config", "static", "templates", "testcases"} <= names


@pytest.fixture
def manage(monkeypatch):
    """Runs ``manage.py``, where a bank prints its address instead of starting."""
    monkeypatch.setattr(runbank.Command, "handle", lambda self, host, port, **_: print(host, port))
    with mock.patch.dict(os.environ):
        yield lambda line: program.execute(["manage.py", *line.split()])


@pytest.mark.parametrize(
    ("arguments", "address"),
    [
        ("", "127.0.0.1 8000"),
        ("--noreload 8100", "127.0.0.1 8100"),
        ("--port 8100", "127.0.0.1 8100"),
        ("localhost:8100", "localhost 8100"),
        ("0:8100", "0.0.0.0 8100"),
        ("[::1]:8100", "::1 8100"),
        ("-6", "::1 8000"),
        ("-6 localhost:8100", "::1 8100"),
    ],
)
def test_runserver_takes_addresses_as_django_does(manage, capsys, arguments, address):
    manage(f"runserver {arguments}")
    assert capsys.readouterr().out.strip() == address


@pytest.mark.parametrize(
    ("line", "status", "advice"),
    [
        ("runserver localhost", 2, "ADDRESS:PORT"),
        ("runserver 8100 --port 8200", 2, "either"),
        ("runserver -6 127.0.0.1:8100", 2, "IPv6"),
        ("runserver --nothreading", 2, "--nothreading is not supported"),
        ("help runserver", 0, "--clusters"),
        ("test tests.core", 2, "make test"),
    ],
)
def test_habits_from_django_get_advice(manage, capsys, line, status, advice):
    with pytest.raises(SystemExit) as exit_info:
        manage(line)
    assert exit_info.value.code == status
    assert advice in "".join(capsys.readouterr())


@pytest.mark.parametrize("module", ["manage", "bankweb.program"])
def test_windows_is_sent_to_wsl(module):
    as_windows = "sys.platform = 'win32'; sys.modules.update(fcntl=None, resource=None, django=None)"
    code = f"import sys; {as_windows}; from {module} import main; main()"
    command = [sys.executable, "-c", code, "--help"]
    result = subprocess.run(command, cwd=project.folder(), capture_output=True, text=True, check=False)
    assert result.returncode == 2 and "use WSL 2" in result.stderr, result.stderr
