"""The commands ``manage.py topology`` and ``manage.py runbank``.

When ``runbank`` refuses to start, it must print one clear line and exit with status 2.
"""

import io
import os
import socket
import subprocess
import sys
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import NamedTuple

import pytest
from django.core.management import call_command

from bankweb.program import data_folder
from consensus.protocol import topology_file
from consensus.supervisor import ports
from consensus.supervisor.folder import DataFolder

ROOT = Path(__file__).parents[2]


class CommandResult(NamedTuple):
    returncode: int
    stdout: str
    stderr: str


def run_command(*arguments: str) -> CommandResult:
    """Run a command in this process, because a new process would spend most of its time on imports."""
    out, err = io.StringIO(), io.StringIO()
    try:
        with redirect_stdout(out), redirect_stderr(err):
            call_command(*arguments, no_color=True)
    except SystemExit as system_exit:
        return CommandResult(int(system_exit.code or 0), out.getvalue(), err.getvalue())
    return CommandResult(0, out.getvalue(), err.getvalue())


def test_topology_writes_a_file_that_can_be_loaded(tmp_path: Path) -> None:
    path = tmp_path / "five.yaml"
    sizes = ["--clusters", "5", "--nodes", "5", "--accounts", "9000", "--balance", "7"]
    assert run_command("topology", *sizes, "--output", str(path)) == (0, "", "")
    assert topology_file.load(path) == topology_file.generate(clusters=5, nodes=5, accounts=9000, balance=7)


def test_topology_prints_the_file_to_stdout_and_warnings_to_stderr() -> None:
    result = run_command("topology", "--clusters", "1", "--nodes", "2")
    assert result.returncode == 0
    assert topology_file.parse(result.stdout) == topology_file.generate(clusters=1, nodes=2)
    assert result.stderr.startswith("topology: warning: clusters[0].nodes: 2 nodes survive no more failures")


def test_topology_reports_an_error_in_one_line(tmp_path: Path) -> None:
    result = run_command("topology", "--clusters", "0")
    assert (result.returncode, result.stderr) == (2, "topology: clusters: must be 1–65535, not 0\n")
    result = run_command("topology", "--output", str(tmp_path / "no" / "folder.yaml"))
    assert result.returncode == 2
    assert result.stderr.count("\n") == 1


def refusal_message(result: CommandResult | subprocess.CompletedProcess[str]) -> str:
    """Check that ``runbank`` refused to start, and return its message without the prefix."""
    assert result.returncode == 2, result.stderr
    assert result.stderr.count("\n") == 1, result.stderr
    assert result.stderr.startswith("runbank: ")
    return result.stderr.removeprefix("runbank: ").rstrip()


def runbank_error(*arguments: str) -> str:
    return refusal_message(run_command("runbank", "--no-open", *arguments))


def runbank_error_in_subprocess(*arguments: str) -> str:
    """Like :func:`runbank_error`, but in a new process, which loads Django's settings for these arguments."""
    command = [sys.executable, "manage.py", "runbank", "--no-open", *arguments]
    return refusal_message(
        subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    )


def test_runbank_reports_a_busy_site_port(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        message = runbank_error("--port", str(port), "--data-dir", str(tmp_path))
    assert message.startswith(
        f"port {port} on 127.0.0.1 cannot be used: another program uses it; choose another"
    )


def test_runbank_reports_a_busy_node_port_named_in_the_config_file(tmp_path: Path) -> None:
    (site_port, node_port) = ports.free_ports(2)
    config = tmp_path / "nodes.yaml"
    topology = topology_file.generate(clusters=1, nodes=1, accounts=9)
    config.write_text(topology_file.dump(topology_file.with_ports(topology, [node_port])))
    with socket.create_server(("127.0.0.1", node_port)):
        message = runbank_error(
            "--port", str(site_port), "--data-dir", str(tmp_path / "d"), "--config", str(config)
        )
    assert message == f"port {node_port} on 127.0.0.1 cannot be used: another program uses it"


def test_runbank_refuses_a_site_port_that_belongs_to_a_node(tmp_path: Path) -> None:
    (node_port,) = ports.free_ports(1)
    config = tmp_path / "nodes.yaml"
    topology = topology_file.generate(clusters=1, nodes=1, accounts=9)
    config.write_text(topology_file.dump(topology_file.with_ports(topology, [node_port])))
    message = runbank_error(
        "--port", str(node_port), "--data-dir", str(tmp_path / "d"), "--config", str(config)
    )
    assert message == f"--port: {node_port} is the port of a node; choose another"


@pytest.mark.process
def test_runbank_reports_an_unusable_data_folder(tmp_path: Path) -> None:
    (site_port,) = ports.free_ports(1)
    (tmp_path / "file").touch()
    folder = tmp_path / "file" / "bank"
    message = runbank_error_in_subprocess("--port", str(site_port), "--data-dir", str(folder))
    reason = "a part of the path is a file; choose another data folder"
    assert message == f"data folder {folder} cannot be used: {reason}"


def test_runbank_names_the_invalid_key_in_a_config_file(tmp_path: Path) -> None:
    (site_port,) = ports.free_ports(1)
    config = tmp_path / "nodes.yaml"
    topology = topology_file.generate(clusters=1, nodes=1, accounts=9)
    config.write_text(topology_file.dump(topology).replace("port: 7101", "port: x"))
    message = runbank_error(
        "--port", str(site_port), "--data-dir", str(tmp_path / "d"), "--config", str(config)
    )
    assert message == f"{config}: clusters[0].nodes[0].port: must be 1–65535, not 'x'"


def test_runbank_reports_that_the_bank_is_already_running(tmp_path: Path) -> None:
    (site_port,) = ports.free_ports(1)
    folder = DataFolder(tmp_path)
    folder.open()
    try:
        message = runbank_error("--port", str(site_port), "--data-dir", str(tmp_path))
    finally:
        folder.close()
    assert message == f"the bank in {tmp_path} is running already (process {os.getpid()})"


@pytest.mark.parametrize(
    ("arguments", "expected_prefix"),
    [
        (["--port", "0"], "--port: must be 1–65535, not 0"),
        (["--clusters", "0"], "clusters: must be 1–65535, not 0"),
        (["--clusters", "2", "--config", "x.yaml"], "--config has all sizes; leave the other options out"),
        (["--config", "no-such.yaml"], "no-such.yaml: cannot be read: No such file or directory"),
    ],
)
def test_runbank_refuses_invalid_options(tmp_path: Path, arguments: list[str], expected_prefix: str) -> None:
    assert runbank_error("--data-dir", str(tmp_path / "d"), *arguments).startswith(expected_prefix)


@pytest.mark.process
def test_settings_create_the_django_secret_in_the_given_data_folder(tmp_path: Path) -> None:
    assert data_folder(["runbank", "--data-dir", "a", "--port", "0"]) == "a"
    runbank_error_in_subprocess("--port", "0", f"--data-dir={tmp_path / 'b'}")
    assert not (tmp_path / "b").exists()  # a refused command writes nothing
    load_settings = (
        "import sys, bankweb.program, django.conf; "
        "bankweb.program.execute(sys.argv, lambda _: django.conf.settings.SECRET_KEY)"
    )
    subprocess.run(
        [sys.executable, "-c", load_settings, f"--data-dir={tmp_path / 'b'}"], cwd=ROOT, check=True
    )
    assert (tmp_path / "b" / "django-secret").is_file()
