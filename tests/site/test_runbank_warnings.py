"""``manage.py runbank`` says before the start what a large bank means for this machine, and goes on."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from consensus.protocol import topology_file
from consensus.supervisor import capacity, ports
from consensus.supervisor.capacity import Machine
from consensus.supervisor.folder import DataFolder


def test_more_nodes_than_the_machine_can_carry(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.orchestration.management.commands.runbank import Command

    monkeypatch.setattr(capacity, "this_machine", lambda: Machine(2, 8 << 30))
    out = io.StringIO()
    options = dict.fromkeys(("clusters", "nodes", "accounts", "balance", "config", "ambient"))
    options |= {
        "host": "127.0.0.1",
        "port": ports.free_ports(1)[0],
        "data_dir": tmp_path,
        "clusters": 50,
        "nodes": 5,
    }
    supervisor, _ = Command(stdout=out)._prepare(options)
    lines = [line for line in out.getvalue().splitlines() if line.startswith("warning: 250 nodes")]
    assert len(lines) == 2
    assert len(supervisor.bank.local_nodes()) == 250


def test_a_disk_that_takes_no_file_does_not_end_a_bank_that_runs(tmp_path: Path) -> None:
    from bankweb.orchestration.management.commands.runbank import Command

    folder = DataFolder(tmp_path)
    folder.url_path.mkdir()
    out = io.StringIO()
    Command(stdout=out)._announce(
        topology_file.generate(), folder, "http://127.0.0.1:1/?token=t", open_browser=False
    )
    assert f"warning: {folder.url_path} cannot be written" in out.getvalue()
    assert "http://127.0.0.1:1/?token=t" in out.getvalue()
