"""The table of faults: what it declares can be caused where it says so."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from consensus.protocol import faults
from consensus.protocol.faults import LINK_ARGUMENTS, LinkFault
from consensus.simulation import faults as simulated
from consensus.verification.nemesis import faults as nemesis


@pytest.mark.parametrize("kind", faults.names(faults.SIMULATION))
def test_the_simulator_causes_every_kind_it_declares(kind: str) -> None:
    assert callable(getattr(simulated.Injector, f"_{kind.removesuffix('_leader')}"))


@pytest.mark.parametrize("kind", nemesis.NODE_KINDS)
def test_verify_causes_every_kind_of_a_node(kind: str) -> None:
    assert callable(getattr(nemesis.Injector, f"_{kind}"))


def test_kinds_of_verify_are_at_nodes_at_the_site_or_in_the_network() -> None:
    assert {*nemesis.NODE_KINDS, "site", "database", "network"} == set(faults.names(faults.VERIFY))


def test_names_are_unique() -> None:
    assert len(faults.BY_NAME) == len(faults.FAULTS)


def test_a_link_fault_reads_as_a_sentence() -> None:
    assert str(LinkFault()) == "healed"
    assert str(LinkFault(cut=True, delay_ms=5)) == "cut"
    assert str(LinkFault(delay_ms=20, loss=0.25)) == "delayed by 20 ms, loses 25 % of messages"
    for argument in LINK_ARGUMENTS:
        fault = LinkFault.usual(argument.name)
        assert fault != LinkFault()
        assert str(fault) == argument.state.format(argument.suggested_text)


@pytest.mark.parametrize("kind", ["fail", "clock", "disk"])
async def test_a_fault_that_is_not_confirmed_in_time_is_undone(kind: str) -> None:
    bank, admin, random = Mock(), AsyncMock(), Mock(choice=lambda variants: variants[-1])
    admin.call.side_effect = TimeoutError
    with pytest.raises(TimeoutError):
        await nemesis.Injector(bank, admin, random).inject(kind, 2, span_s=1.0)
    if kind == "fail":
        assert admin.call.call_args.args == (2, "recover")
    elif kind == "clock":
        assert admin.call.call_args.kwargs["skew_ms"] == 0.0
    else:
        bank.restart.assert_called_once_with(2)
