"""An outcome that has moved with its payer keeps the position that it has in its own cluster's log."""

import msgspec
import pytest

from consensus.client.bulks import restored
from consensus.client.bulks.shared import Flight, Progress, decode_progress, encode_progress
from consensus.client.results import IN_DOUBT, UNKNOWN, TxResult
from consensus.core.bank.origin import Ancestor, Origin
from consensus.protocol.messages.bulk import NOT_RUN
from consensus.protocol.messages.client import ResolveRequest, Submit
from consensus.protocol.types import Ballot, TxId
from tests.client.fake_node import start_fake_bank

TX = TxId(bytes(16), 7)


def answer_from_the_log_of(node_id):
    def answer(node, message):
        if not isinstance(message, ResolveRequest | Submit):
            return None
        numbers = [item.number for item in message.items] if isinstance(message, Submit) else message.numbers
        replies = node.commit(message, numbers)
        moved = [msgspec.structs.replace(each, ballot=Ballot(1, node_id)) for each in replies.outcomes]
        return [msgspec.structs.replace(replies, outcomes=moved)]

    return answer


@pytest.mark.parametrize(("node", "cluster"), [(1, 1), (4, 2), (99, 0)])
async def test_every_way_to_an_outcome_names_the_cluster_that_logged_it(connect, node, cluster):
    bank = await start_fake_bank(2)
    client = await connect(bank)
    bank.nodes[1].script = answer_from_the_log_of(node)
    for result in (await client.transfer(1, 2, 1), await client.resolve(TX, payer=1)):
        assert (result.clusters, result.positions[0]["cluster"]) == ((cluster,), cluster)
    progress = Progress(0, bytes([NOT_RUN]), [Flight(TX, 1, 1, [0])], client.incarnation)
    many = await client.resolve_many(encode_progress(progress))
    assert [decision.cluster for decision in decode_progress(many.progress).decisions] == [cluster]
    await bank.stop()


@pytest.mark.parametrize(("inherits", "code"), [(True, IN_DOUBT), (False, NOT_RUN)])
async def test_the_slot_of_a_single_transfer_in_a_progress_of_0_4_is_not_trusted(inherits, code):
    async def forgotten(flight):
        return TxResult(flight.id, UNKNOWN, "session_expired", (2,), (), None, 0, 0.0)

    decision = restored.decision_of(Flight(TX, 2, 1, [0]), slot=5)
    progress = decode_progress(encode_progress(Progress(0, b"\0", [], 1, [decision[:6]])))
    origin = Origin(True, (Ancestor(1, 9),) if inherits else ())
    assert await restored.codes_now(progress, {2: origin}, forgotten) == bytes([code])


@pytest.mark.parametrize(
    ("others", "code"),
    [
        ({1: Origin(True, (Ancestor(1, 7, (str(TX),)),))}, IN_DOUBT),
        ({}, IN_DOUBT),
        ({1: Origin(True, (Ancestor(1, 7),))}, NOT_RUN),
    ],
    ids=["undecided", "silent", "absent"],
)
@pytest.mark.parametrize("ancestors", [(Ancestor(1, 9),), ()], ids=["in the backup", "added later"])
async def test_a_single_transfer_is_not_undone_if_another_cluster_may_decide_it(others, code, ancestors):
    async def still_open(flight):
        return TxResult(flight.id, UNKNOWN, "in_doubt", (1,), (), None, 0, 0.0)

    progress = Progress(0, b"\0", [], 1, [restored.decision_of(Flight(TX, 2, 1, [0]), slot=50)])
    origins = {2: Origin(True, ancestors), **others}
    assert await restored.codes_now(progress, origins, still_open, clusters=(1, 2)) == bytes([code])
