"""The list of clusters: how copies merge, and what a topology makes of one."""

import pytest
from msgspec.structs import replace

from consensus.core.bank.machine import Machine
from consensus.core.bank.state import BankState, all_rows
from consensus.protocol import topology_file
from consensus.protocol.cluster_list import merged
from consensus.protocol.messages.entries import Batch, Enrol
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.protocol.types import BALLOT_NONE

FIRST = topology_file.generate(2, 3, 60, 10)
GROWN = with_new_cluster(FIRST, ["127.0.0.1"] * 5)
SHRUNK = GROWN.with_retired(1, 2, incarnation=4).with_retired(2, 3, incarnation=6)


def test_lists_merge_in_any_order():
    lists = [GROWN.listed, FIRST.with_retired(1, 2, 4).listed]
    assert merged(*lists) == merged(*lists[::-1]) == GROWN.with_retired(1, 2, 4).listed


def test_a_retirement_that_a_reset_has_undone_makes_no_circle_of_heirs():
    undone, later = (
        GROWN.with_retired(1, 2, 4).listed,
        GROWN.with_retired(2, 3, 5).with_retired(3, 1, 5).listed,
    )
    assert merged(undone, later) == merged(later, undone) == later


def test_a_retired_cluster_keeps_its_range_and_its_ids():
    assert (list(SHRUNK.cluster_by_id), min(SHRUNK.nodes), SHRUNK.accounts) == ([3], 7, 60)
    assert (SHRUNK.initial_owner(1).id, SHRUNK.cluster_by_node[4].id, SHRUNK.registrar.id) == (1, 2, 3)
    assert [SHRUNK.heir_of(1, before) for before in (4, 5, 7, None)] == [1, 2, 3, 3]
    assert with_new_cluster(GROWN.with_retired(3, 1), ["127.0.0.1"]).clusters[-1].members == (12,)


def test_the_file_keeps_retirements_and_refuses_heirs_that_lead_nowhere():
    text = topology_file.dump(SHRUNK)
    assert topology_file.parse(text) == GROWN.with_retired(1, 2).with_retired(2, 3)
    for heir in (1, 9):
        with pytest.raises(topology_file.TopologyError, match=r"clusters\[0\].retired_into"):
            topology_file.parse(text.replace("retired_into: 3", f"retired_into: {heir}"))


@pytest.mark.parametrize(("life", "port"), [(0, topology_file.BASE_PORT), (1, 9)])
def test_the_address_in_the_file_wins_unless_the_node_was_replaced(life, port):
    first, *others = GROWN.listed
    moved = replace(first, nodes=(replace(first.nodes[0], port=9, life=life), *first.nodes[1:]))
    topology = topology_file.with_tls(FIRST, "certificates").with_list([*others, moved])
    assert (list(topology.cluster_by_id), topology.nodes[1].port) == ([1, 2, 3], port)
    assert {node.tls for node in topology.nodes.values()} == {"certificates"}


def test_a_log_gives_no_id_twice_and_its_state_keeps_the_list():
    new, machine = GROWN.clusters[-1], Machine(BankState.genesis(60, 1, 30, 10), own=1)
    rivals = [replace(new, enrolled_by="another"), replace(new, id=4)]
    machine.apply(1, Batch(BALLOT_NONE, 0, [Enrol(each) for each in (new, *rivals)]))
    assert BankState.restore(all_rows(machine.state.capture(everything=True))).clusters == (new,)
