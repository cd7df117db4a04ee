"""Tests of the node's process: exit statuses, one-line error messages, signals, and restart after a kill.

The exit status is 0 after a clean stop, 2 for a configuration error, 3 for a disk error, and 1 otherwise.
"""

import json
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from consensus.node.__main__ import main
from consensus.protocol import topology_file
from consensus.protocol.topology import Limits
from consensus.protocol.types import Ballot
from consensus.storage.folder import NodeFolder
from consensus.supervisor import ports


@pytest.fixture
def config(tmp_path: Path) -> Path:
    """The path of a topology file that describes a single node on a free port."""
    topology = topology_file.with_ports(topology_file.generate(1, 1, 30, 100), ports.free_ports(1))
    # Journal segments are small, because the node fills one with zeros at each start.
    topology = msgspec.structs.replace(topology, limits=Limits(segment_bytes=1 << 20))
    path = tmp_path / "nodes.yaml"
    path.write_text(topology_file.dump(topology))
    return path


@pytest.fixture(autouse=True)
def _set_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PAXOS_BANK_SECRET", "open sesame")


def launch_node(config: Path, *extra_arguments: str, node: int = 1) -> subprocess.Popen[str]:
    command = [sys.executable, "-m", "consensus.node", "--node", str(node), "--config", str(config)]
    command += ["--data", str(config.parent / "data"), "--bootstrap", *extra_arguments]
    return subprocess.Popen(command, stderr=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def wait_for_log(process: subprocess.Popen[str], *texts: str) -> None:
    """Read the log of the process until each of ``texts`` has appeared."""
    assert process.stderr is not None
    missing_texts = set(texts)
    for line in process.stderr:
        missing_texts -= {text for text in missing_texts if text in line}
        if not missing_texts:
            return
    raise AssertionError(f"the process exited without logging {missing_texts}")


def wait_until_serving(process: subprocess.Popen[str]) -> None:
    wait_for_log(process, "serving on")


def wait_for_exit(process: subprocess.Popen[str], signal_number: int = 0) -> tuple[int, list[str]]:
    """Send the signal, if any, and wait for the exit. Returns the exit status and the lines on stderr."""
    if signal_number:
        process.send_signal(signal_number)
    stdout, stderr = process.communicate(timeout=30)
    assert stdout == "", "nothing belongs on stdout"
    return process.returncode, stderr.splitlines()


@pytest.mark.parametrize("signal_number", [signal.SIGTERM, signal.SIGINT])
def test_stop_signal_gives_exit_status_0(config: Path, signal_number: int) -> None:
    process = launch_node(config)
    wait_until_serving(process)
    status, stderr_lines = wait_for_exit(process, signal_number)
    assert status == 0
    assert json.loads(stderr_lines[-1])["event"] == "stopped"


@pytest.mark.long
def test_killed_node_restarts_from_its_data_folder(config: Path) -> None:
    process = launch_node(config)
    wait_until_serving(process)
    assert wait_for_exit(process, signal.SIGKILL)[0] == -9  # killed by signal 9
    process = launch_node(config)
    wait_until_serving(process)
    assert wait_for_exit(process, signal.SIGTERM)[0] == 0


def run_main(argv: list[str], capsys: pytest.CaptureFixture[str]) -> tuple[int, str]:
    """Run ``main`` in this process. Returns its exit status and the one line that it prints on stderr."""
    status = main(argv)
    stderr_lines = capsys.readouterr().err.splitlines()
    assert len(stderr_lines) == 1
    return status, stderr_lines[0]


def node_arguments(config: Path, *extra_arguments: str, node: int = 1) -> list[str]:
    return [
        "--node",
        str(node),
        "--config",
        str(config),
        "--data",
        str(config.parent / "data"),
        *extra_arguments,
    ]


def test_configuration_error_prints_one_line_and_exits_with_2(
    config: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert run_main(node_arguments(config, node=4), capsys) == (2, f"--node 4: {config} has the nodes 1")
    status, line = run_main(node_arguments(config.parent / "none.yaml"), capsys)
    assert status == 2
    assert "none.yaml" in line
    status, line = run_main(node_arguments(config, "--control", "http://x"), capsys)
    assert (status, line) == (2, "--control 'http://x': must look like ws://host:port/ws/worker/")
    valid_text = config.read_text()
    config.write_text(valid_text.replace("initial_balance", "initial_balanse"))
    status, line = run_main(node_arguments(config), capsys)
    assert status == 2
    assert "initial_balanse" in line
    config.write_text(valid_text)
    monkeypatch.delenv("PAXOS_BANK_SECRET")
    status, line = run_main(node_arguments(config), capsys)
    assert status == 2
    assert "PAXOS_BANK_SECRET" in line


def test_missing_arguments_are_a_configuration_error(config: Path) -> None:
    with pytest.raises(SystemExit) as exit_info:
        main(["--node", "1"])
    assert exit_info.value.code == 2


def test_busy_port_is_reported_clearly(config: Path) -> None:
    node = topology_file.load(config).nodes[1]
    with socket.create_server((node.host, node.port)):
        status, stderr_lines = wait_for_exit(launch_node(config))
    assert status == 1
    assert stderr_lines[-1] == f"node 1 cannot listen on 127.0.0.1:{node.port}: address already in use"


def test_data_folder_in_use_is_reported_clearly(config: Path) -> None:
    folder = NodeFolder(config.parent / "data", 1, Ballot(1, 1), 0)
    status, stderr_lines = wait_for_exit(launch_node(config))
    folder.close()
    assert status == 1
    assert stderr_lines[-1].endswith(f"is in use by another worker (process {os.getpid()}); stop it first")


def test_unusable_data_folder_is_reported_clearly(config: Path) -> None:
    (config.parent / "data").write_text("a file")
    status, stderr_lines = wait_for_exit(launch_node(config))
    assert status == 3
    assert "a part of the path is a file; choose another data folder" in stderr_lines[-1]


def test_stderr_on_a_full_disk_does_not_change_the_exit_status(config: Path, monkeypatch) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    command = [sys.executable, "-m", "consensus.node", "--config", str(config), "--data", str(config.parent)]
    with Path("/dev/full").open("wb") as full_disk:
        assert subprocess.run([*command, "--node", "7"], stderr=full_disk, check=False).returncode == 2


def test_node_serves_while_the_site_is_unreachable(config: Path) -> None:
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))  # it does not listen, so it refuses connections
        process = launch_node(
            config, "--control", f"ws://127.0.0.1:{closed_port.getsockname()[1]}/ws/worker/"
        )
        wait_for_log(process, "serving on", "no connection to the site")
        assert wait_for_exit(process, signal.SIGTERM)[0] == 0


def test_secret_can_come_from_a_file_next_to_the_topology(
    config: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PAXOS_BANK_SECRET")
    secret_file = config.parent / "secret"
    secret_file.write_text("\n")
    assert f"there is no {secret_file}" in run_main(node_arguments(config), capsys)[1]
    secret_file.write_text("open sesame\n")
    process = launch_node(config)
    wait_until_serving(process)
    assert wait_for_exit(process, signal.SIGTERM)[0] == 0


def test_node_connects_to_the_sites_from_both_option_and_topology(config: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as site_from_option,
        socket.create_server(("127.0.0.1", 0)) as site_from_topology,
    ):
        url = f"http://127.0.0.1:{site_from_topology.getsockname()[1]}"
        config.write_text(config.read_text() + f'\nsites: ["{url}"]\n')
        process = launch_node(
            config, "--control", f"ws://127.0.0.1:{site_from_option.getsockname()[1]}/ws/worker/"
        )
        for server in (site_from_option, site_from_topology):
            server.settimeout(30)
            connection, _ = server.accept()
            with connection:
                assert connection.recv(17) in (b"GET /ws/worker/ H", b"GET /ws/worker/?f")
        wait_for_exit(process, signal.SIGKILL)


@pytest.mark.long
def test_manage_py_node_runs_a_node(config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """``manage.py node`` works in any folder, and creates only the node's data there."""
    monkeypatch.delenv("PAXOS_BANK_DATA", raising=False)
    manage = Path(__file__).parents[2] / "manage.py"
    command = [sys.executable, str(manage), "node", "--topology", "nodes.yaml", "--node", "1", "--bootstrap"]
    process = subprocess.Popen(
        command, cwd=config.parent, stderr=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    wait_until_serving(process)
    assert wait_for_exit(process, signal.SIGTERM)[0] == 0
    assert sorted(path.name for path in config.parent.iterdir()) == ["nodes.yaml", "var"]
    assert [path.name for path in (config.parent / "var").iterdir()] == ["node-1"]


@pytest.mark.parametrize("own_choice", [{}, {"NPY_DISABLE_CPU_FEATURES": "X86_V4 AVX512F AVX512_SKX"}])
def test_a_node_keeps_numpy_off_avx_512(own_choice):
    script = (
        "import consensus.node.__main__; from numpy.lib.introspect import opt_func_info;"
        "print(*{kind['current'] for function in opt_func_info().values() for kind in function.values()})"
    )
    environment = {name: value for name, value in os.environ.items() if not name.startswith("NPY_")}
    targets = subprocess.check_output([sys.executable, "-c", script], env=environment | own_choice, text=True)
    assert "baseline" in targets
    assert own_choice or ("X86_V4" not in targets and "AVX512" not in targets)
