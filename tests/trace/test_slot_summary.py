"""What the trace says that a slot holds."""

import pytest

from consensus.protocol.codec import encode_batch
from consensus.protocol.messages import entries
from consensus.protocol.messages.bulk import Bulk
from consensus.protocol.messages.txn import DecisionRow, TxRow
from consensus.protocol.types import KEPT_PREFIX, Ballot, TxId
from consensus.trace.slot_summary import TXS_MAX, slot_fields

PLAIN, KEPT = b"p" * 16, KEPT_PREFIX.ljust(16, b"k")
FINISH = entries.Finish([TxRow(PLAIN, 1, 1)])


def batch(*held: entries.Entry) -> bytes:
    return encode_batch(entries.Batch(Ballot(1, 1), 0, list(held)))


@pytest.mark.parametrize(
    ("held", "value"),
    [
        ([], "no-op"),
        ([FINISH], "finish"),
        ([FINISH, entries.Audit(1)], "audit"),
        ([entries.Transact(PLAIN, 0, [entries.Item(1, (12, 2, 7, -2))])], "7→12"),
        ([entries.Transact(PLAIN, 0, [entries.Item(1, (1, -2, 2, 1, 3, 1))])], "3 legs"),
        ([FINISH, entries.Decide([entries.DecideRow(PLAIN, 1, 0)])], "commit"),
        ([entries.PartDecide(1, 0, [DecisionRow(PLAIN, 1, 1, False)])], "abort"),
        ([entries.MoveReserve(1, 1, 0), entries.MoveInstall(1, 1, [], [])], "copy"),
        ([entries.Transact(PLAIN, 0, [entries.Item(1, (1, -1, 2, 1))] * 1200)], "1,200 transfers"),
        ([Bulk(KEPT, 0, 1, 1, 0).with_transfers([1] * 3000, [2] * 3000, [1] * 3000)], "3,000 transfers"),
        ([Bulk(KEPT, 0, 1, 1, 0).with_transfers([21], [700], [5])], "21→700"),
        ([entries.MoveFlip(1), entries.Decide([entries.DecideRow(PLAIN, 1, 0)])], "2 entries"),
    ],
)
def test_value_names_what_the_slot_does(held: list[entries.Entry], value: str) -> None:
    assert slot_fields(batch(*held))["value"] == value


def test_kept_transaction_is_named_before_any_number_of_others() -> None:
    load = entries.Transact(PLAIN, 0, [entries.Item(number, (1, -1, 2, 1)) for number in range(100)])
    fields = slot_fields(batch(load, entries.Transact(KEPT, 0, [entries.Item(5, (21, -1, 700, 1))])))
    assert fields["value"] == "21→700 +100"
    assert (fields["holds"], fields["does"][:2]) == ({"transfer": 101}, ["21→700", "1→2"])
    assert (fields["txs"][0], len(fields["txs"])) == (str(TxId(KEPT, 5)), TXS_MAX)
