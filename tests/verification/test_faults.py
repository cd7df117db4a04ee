"""The simulator and ``manage.py verify`` can inject every fault that the fault table declares for them.

The *nemesis* is the part of ``verify`` that injects faults into a real bank.
"""

from unittest.mock import AsyncMock, Mock

import pytest

from consensus.protocol import faults
from consensus.protocol.faults import LINK_ARGUMENTS, LinkFault
from consensus.simulation import faults as simulation_faults
from consensus.verification.nemesis import faults as nemesis


@pytest.mark.parametrize("kind", faults.names(faults.SIMULATION))
def test_simulator_has_a_method_for_every_declared_fault(kind: str) -> None:
    assert callable(getattr(simulation_faults.Injector, f"_{kind.removesuffix('_leader')}"))


@pytest.mark.parametrize("kind", nemesis.NODE_KINDS)
def test_nemesis_has_a_method_for_every_node_fault(kind: str) -> None:
    assert callable(getattr(nemesis.Injector, f"_{kind}"))


def test_every_verify_fault_targets_a_node_the_site_its_database_the_network_or_backups() -> None:
    assert {*nemesis.NODE_KINDS, "site", "database", "network", "backup", "restore"} == set(
        faults.names(faults.VERIFY)
    )


def test_fault_names_are_unique() -> None:
    assert len(faults.BY_NAME) == len(faults.FAULTS)


def test_link_fault_is_described_in_plain_words() -> None:
    assert str(LinkFault()) == "healed"
    assert str(LinkFault(cut=True, delay_ms=5)) == "cut"
    assert str(LinkFault(delay_ms=20, loss=0.25)) == "delayed by 20 ms, loses 25 % of messages"
    for argument in LINK_ARGUMENTS:
        fault = LinkFault.usual(argument.name)
        assert fault != LinkFault()
        assert str(fault) == argument.state.format(argument.suggested_text)


@pytest.mark.parametrize("kind", ["fail", "clock", "disk"])
async def test_a_fault_that_is_not_confirmed_in_time_is_undone(
    kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    bank, admin, random = Mock(), AsyncMock(), Mock(choice=lambda variants: variants[-1])
    admin.call.side_effect = TimeoutError
    with pytest.raises(TimeoutError):
        await nemesis.Injector(bank, admin, random).inject(kind, 2, span_s=1.0)
    # The node may have applied the fault despite the timeout, so the injector must undo it.
    if kind == "fail":
        assert admin.call.call_args.args == (2, "recover")
        assert "n2 may still have the fault" in caplog.text, "the undoing has timed out, too"
    elif kind == "clock":
        assert admin.call.call_args.kwargs["skew_ms"] == 0.0
    else:
        bank.restart.assert_called_once_with(2)


async def test_links_are_healed_until_their_node_confirms_it() -> None:
    bank, admin, random = Mock(), Mock(call=AsyncMock()), Mock()
    bank.topology.nodes, random.choice.return_value = (1, 2), "out"
    injected = await nemesis.Injector(bank, admin, random).inject("partition", 1, 1.0)
    admin.call = AsyncMock(side_effect=[TimeoutError, ConnectionError, {}])
    await injected.undo()
    assert [(call.args, call.kwargs["to"]) for call in admin.call.await_args_list] == [((1, "link"), 2)] * 3
