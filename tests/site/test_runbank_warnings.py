"""``manage.py runbank`` warns about an oversized bank or an unwritable file, and keeps running."""

import io
from pathlib import Path

import pytest

from consensus.protocol import topology_file
from consensus.supervisor import capacity, ports
from consensus.supervisor.capacity import Machine
from consensus.supervisor.folder import DataFolder


def test_too_many_nodes_cause_warnings_but_the_bank_is_prepared(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.cli.management.commands.runbank import Command

    monkeypatch.setattr(capacity, "this_machine", lambda: Machine(2, 8 << 30))  # 2 cores, 8 GiB
    stdout = io.StringIO()
    options = dict.fromkeys(("clusters", "nodes", "accounts", "balance", "config", "ambient"))
    options |= {
        "host": "127.0.0.1",
        "port": ports.free_ports(1)[0],
        "data_dir": tmp_path,
        "clusters": 50,
        "nodes": 5,
    }
    supervisor, _ = Command(stdout=stdout)._prepare(options)
    warnings = [line for line in stdout.getvalue().splitlines() if line.startswith("warning: 250 nodes")]
    assert len(warnings) == 2  # one about processors, one about memory
    assert len(supervisor.bank.local_nodes()) == 250


def test_unwritable_url_file_causes_only_a_warning(tmp_path: Path) -> None:
    from bankweb.cli.management.commands.runbank import Command

    folder = DataFolder(tmp_path)
    folder.url_path.mkdir()  # a directory in its place makes the file unwritable
    stdout = io.StringIO()
    Command(stdout=stdout)._announce(
        topology_file.generate(), folder, "http://127.0.0.1:1/?token=t", open_browser=False
    )
    assert f"warning: {folder.url_path} cannot be written" in stdout.getvalue()
    assert "http://127.0.0.1:1/?token=t" in stdout.getvalue()
