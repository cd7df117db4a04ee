"""Every type of log entry can be printed, and the printed names stay stable for programs that read them."""

import typing

import msgspec

from consensus.core.replica.inspect import KINDS, document
from consensus.protocol.messages import entries, packed, txn
from consensus.protocol.types import Ballot


def collect_structs(kind, struct_types):
    """Add every struct type within the type ``kind`` to the set ``struct_types``, and return the set."""
    if isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        if kind not in struct_types:
            struct_types.add(kind)
            for inner_type in typing.get_type_hints(kind).values():
                collect_structs(inner_type, struct_types)
    elif isinstance(kind, typing.TypeAliasType):
        collect_structs(kind.__value__, struct_types)
    else:
        for inner_type in typing.get_args(kind):
            collect_structs(inner_type, struct_types)
    return struct_types


def test_every_entry_and_row_type_has_a_printed_name_for_each_field():
    entry_structs = collect_structs(entries.Entry, set()) - {packed.Pairs}  # printed as a list
    assert set(KINDS) == entry_structs
    # The second element of each value in KINDS holds the printed names of the fields.
    assert all(len(KINDS[kind][1]) == len(kind.__struct_fields__) for kind in entry_structs)


def test_printed_names_are_stable():
    row = txn.DecisionRow(b"\x01\x02", 7, 40, commit=True)
    assert document(entries.PartDecide(2, 39, [row])) == {
        "kind": "PartDecide",
        "coordinator": 2,
        "finished_below": 39,
        "rows": [{"session": "0102", "number": 7, "at": 40, "commit": True}],
    }
    assert document(entries.NewView(Ballot(3, 1), 8, [], 0))["ballot"] == [3, 1]


def test_packed_legs_are_printed_like_others():
    legs = (11, 5, 12, 300)
    rows = [txn.PrepareRow(b"", 7, 40, 1, each) for each in (legs, packed.Pairs.of(legs))]
    assert document(rows[1]) == document(rows[0])
