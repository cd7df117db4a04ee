"""Before a bank starts, the user is warned if the machine is too small for it."""

import pytest

from consensus.supervisor import capacity, temporary_bank
from consensus.supervisor.capacity import Machine

GIB = 1 << 30


@pytest.mark.parametrize(
    ("nodes", "machine", "expected_fragments"),
    [
        (9, Machine(cores=1, memory=2 * GIB), []),
        (250, Machine(cores=64, memory=64 * GIB), []),
        (
            250,
            Machine(cores=2, memory=64 * GIB),
            ["processors while idle, and it has 2: clusters will keep losing"],
        ),
        (75, Machine(cores=2, memory=64 * GIB), ["and it has 2: the start will take long"]),
        (
            250,
            Machine(cores=64, memory=8 * GIB),
            ["about 14.6 GiB of memory under load, and 8.0 GiB are free: the system"],
        ),
        (9, Machine(cores=1, memory=GIB), ["GiB are free: little is left"]),
        (250, Machine(cores=2, memory=8 * GIB), ["processors while idle", "GiB of memory"]),
    ],
)
def test_warnings_name_a_shortage_of_processors_or_memory(
    nodes: int, machine: Machine, expected_fragments: list[str]
) -> None:
    warnings = capacity.warnings(nodes, machine)
    assert len(warnings) == len(expected_fragments)
    for warning, fragment in zip(warnings, expected_fragments, strict=True):
        assert warning.startswith(f"{nodes} nodes on this machine: ")
        assert fragment in warning


def test_this_machine_reports_its_cores_and_memory() -> None:
    machine = capacity.this_machine()
    assert machine.cores >= 1
    assert machine.memory > 0


def test_oversized_temporary_bank_gets_a_warning_but_no_error(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(capacity, "this_machine", lambda: Machine(cores=2, memory=8 * GIB))
    topology = temporary_bank.topology_of(clusters=50, nodes=5, accounts=250, balance=1)
    assert len(topology.nodes) == 250
    assert "warning: 250 nodes on this machine: they need" in capsys.readouterr().err
