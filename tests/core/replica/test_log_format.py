"""Every type of log entry can be printed, and the printed names stay stable for programs that read them."""

import typing

import msgspec

from consensus.core.replica.inspect import document, printed_names
from consensus.protocol.messages import entries, packed, txn
from consensus.protocol.types import Ballot

PRINTED = {
    "OpenSession": "session",
    "Transact": "session settled_below items",
    "ZeroTransact": "session settled_below items",
    "Abort": "session number reason payer",
    "NewView": "ballot watermark slots checkpoint",
    "EvictSessions": "sessions",
    "Resolve": "session numbers payers",
    "CrossPrepare": "session settled_below items",
    "ZeroPrepare": "session settled_below items",
    "Convoy": "session settled_below items members shapes",
    "MixedConvoy": "session settled_below items members shapes",
    "PlainConvoy": "session settled_below items members shapes",
    "PartPrepare": "coordinator finished_below rows",
    "Decide": "rows",
    "PartDecide": "coordinator finished_below rows",
    "Finish": "rows",
    "Audit": "number",
    "Enrol": "cluster",
    "BeginOpenings": "",
    "OpenAccounts": "session settled_below number count",
    "MovePrepare": "plan part destination accounts",
    "MoveReserve": "source number below",
    "MoveInstall": "source number accounts sessions",
    "MoveInstallBirths": "source number accounts sessions births",
    "MoveInstallUsed": "source number accounts sessions",
    "MoveInstallOpen": "source number accounts sessions",
    "MoveFlip": "number",
    "MoveActivate": "source number below",
    "MoveRollback": "number",
    "MoveDrop": "source number below",
    "MoveFinish": "numbers",
    "LastPrepare": "plan part destination accounts",
    "LastInstall": "source number accounts sessions births forwards",
    "LastActivate": "source number below bequest",
    "Bulk": "session settled_below number to age_us senders receivers amounts",
    "PackedBulk": "session settled_below number age_us clusters homes senders receivers amounts",
    "Cluster": "id nodes first_account last_account retired_into retired_in enrolled_by",
    "Node": "id host port listen tls life",
    "Item": "number legs conditions age_us",
    "ViewSlot": "slot accepted size_bytes",
    "CrossItem": "number age_us legs homes conditions",
    "Member": "session number settled_below age_us",
    "DecideRow": "session number status legs parts",
    "PrepareRow": "session number at age_us legs conditions",
    "DecisionRow": "session number at commit",
    "TxRow": "session number at",
    "Bequest": "clusters retired",
    "Retired": "cluster heir last_slot origin",
    "MovedAccount": "id balance version epoch",
    "MovedSession": "id settled_below outcomes",
}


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


def test_every_entry_and_row_type_keeps_its_printed_names():
    entry_structs = collect_structs(entries.Entry, set()) - {packed.Pairs}  # printed as a list
    assert {kind.__name__: " ".join(printed_names(kind)) for kind in entry_structs} == PRINTED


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
