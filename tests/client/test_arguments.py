"""What a program may pass to the client, and what it may do with the client and its errors."""

import asyncio
import itertools
import multiprocessing
import pickle
from typing import Any

import numpy as np
import pytest

from consensus.client import Level, ReadError, SyncBankClient, errors
from consensus.client.arguments import check_columns
from consensus.client.balances_call import READS_AT_ONCE
from consensus.client.results import BulkResult, ReadValues, TxResult
from consensus.protocol.messages.client import Read
from consensus.protocol.types import TransferError, TxId
from tests.client.fake_node import SECRET, FakeBank, FakeNode

BAD_CALLS = [
    lambda client: client.read([1], "soon"),
    lambda client: client.read([1], 9),
    lambda client: client.read([1], True),
    lambda client: client.read([1], None),
    lambda client: client.read(1),
    lambda client: client.read(b"\x01"),
    lambda client: client.read([1], "bounded", bound_ms=0.5),
    lambda client: client.read([1], "ryw", versions=["1"]),
    lambda client: client.read([1], deadline_s="3"),
    lambda client: client.balance([1]),
    lambda client: client.balances([], "soon"),
    lambda client: client.balances(np.array([1.0])),
    lambda client: client.transfer(1, 2, np.float64(1)),
    lambda client: client.transfer(1, 2, np.True_),
    lambda client: client.transfer(1, 2, 1, deadline_s=float("nan")),
    lambda client: client.transfer(1, 2, 1, tx_id=7),
    lambda client: client.submit({1: -1, 2: 1}),
    lambda client: client.submit_nowait((1, -1.0, 2, 1.0), print),
    lambda client: client.submit_nowait((1, -1, 2, 1), print, (1, 0, "5")),
    lambda client: client.read_nowait((True,), print),
    lambda client: client.resolve("7", payer=1),
    lambda client: client.resolve(TxId(b"short", 1), payer=1),
    lambda client: client.resolve(TxId(b"x" * 16, 1), cluster=1.0),
]


async def test_bad_arguments_are_refused_and_nothing_is_sent(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    for call in BAD_CALLS:
        with pytest.raises(ValueError, match=r"must be|transaction id"):
            await call(client)
    result = await client.transfer(1, 2, 1)
    assert (result.outcome, result.id.number) == ("committed", 1)
    assert len(bank.nodes[1].hellos) == 1 and not any(type(m) is Read for m in bank.nodes[1].heard)


async def test_numpy_integers_and_names_of_levels_are_accepted(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    assert (await client.transfer(*np.array([1, 2, 3], dtype=np.uint8))).legs == (1, -3, 2, 3)
    assert (await client.submit(np.array([[1, -3], [2, 3]]))).legs == (1, -3, 2, 3)
    assert await client.balances(np.arange(1, 3), deadline_s=np.float32(30)) == {1: 10, 2: 10}
    assert await client.balance(np.int64(1), deadline_s=float("inf")) == 10
    assert (await client.read([np.int32(21)], "RYW", versions=np.zeros(1, int))).values == {21: (0, 10)}
    assert (await client.read([21], "eventual")).outcome == "ok"
    levels = {m.items[0].level for node in bank.nodes.values() for m in node.heard if type(m) is Read}
    assert levels == {Level.LINEARIZABLE, Level.RYW, Level.EVENTUAL}


def test_every_error_survives_pickling() -> None:
    arguments: dict[type, tuple[Any, ...]] = {
        errors.CrossClusterError: ([1, 2],),
        errors.UnknownAccountError: (7, 5),
        errors.TransactionError: (
            "text",
            TxResult(TxId(b"x" * 16, 1), "unknown", "", (1,), (), None, 0, 1.0),
        ),
        errors.ReadError: ("text", ReadValues("refused", "no_majority", 1, 0, {}, 0, 1.0)),
        errors.IncompleteError: ("text", BulkResult(b"\0\x64", "locked")),
        errors.HistoryError: ("text", "busy"),
        TransferError: ("amount", "must be 1"),
    }
    kinds = [kind for kind in vars(errors).values() if isinstance(kind, type) and issubclass(kind, Exception)]
    for kind in (*kinds, TransferError):
        error = kind(*next((args for base, args in arguments.items() if issubclass(kind, base)), ("text",)))
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), vars(copy)) == (kind, str(error), vars(error))


@pytest.mark.filterwarnings("ignore:.*multi-threaded.*fork:DeprecationWarning")
async def test_forked_child_uses_a_session_of_its_own(bank: FakeBank) -> None:
    def pay_in_both_processes() -> list[TxId]:
        context = multiprocessing.get_context("fork")
        receiving, sending = context.Pipe()
        with SyncBankClient(bank.topology, SECRET) as client:

            def child() -> None:
                with client:
                    sending.send(client.transfer(1, 2, 1, deadline_s=30))

            before = client.transfer(1, 2, 1, deadline_s=30)
            process = context.Process(target=child, daemon=True)
            process.start()
            assert receiving.poll(60)
            process.join()
            results = [before, receiving.recv(), client.transfer(1, 2, 1, deadline_s=30)]
        assert [result.outcome for result in results] == ["committed"] * 3
        return [result.id for result in results]

    before, in_child, after = await asyncio.to_thread(pay_in_both_processes)
    assert before.session == after.session != in_child.session


async def test_many_balances_are_read_in_portions(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    client.accounts_per_read = 1
    assert await client.balances(range(1, 101)) == dict.fromkeys(range(1, 101), 10)
    assert max(len(m.items) for m in bank.nodes[1].heard if type(m) is Read) == READS_AT_ONCE


@pytest.mark.parametrize("deadline_s", [None, 150])
async def test_only_an_explicit_deadline_limits_all_portions_together(
    bank: FakeBank, connect: Any, deadline_s: float | None
) -> None:
    client = await connect(bank)
    client.accounts_per_read, client.dispatcher.deadline_s = 1, 150
    answered: set[int] = set()
    client.now = client.dispatcher.now = lambda: 100.0 * len(answered)  # each portion takes 100 s

    def note_portion(node: FakeNode, message: Any) -> None:
        if type(message) is Read:
            answered.add((message.items[0].accounts[0] - 1) // READS_AT_ONCE)

    bank.nodes[1].script = note_portion
    if deadline_s is None:
        assert len(await client.balances(range(1, 41))) == 40
    else:
        with pytest.raises(ReadError, match=r"only (8|16) of 40 accounts"):
            await client.balances(range(1, 41), deadline_s=deadline_s)


class ArrowNull:
    def __index__(self):
        return None  # noqa: PLE0305


@pytest.mark.parametrize(
    "options",
    [{"save": "progress.bin"}, {"deadline_s": np.timedelta64(5, "ns")}, {"deadline_s": ArrowNull()}],
)
async def test_bad_options_of_many_transfers_are_named(options, bank, connect):
    client = await connect(bank)
    with pytest.raises(ValueError, match=f"{next(iter(options))}: must be"):
        await client.transfer_many([1], [2], [1], **options)


@pytest.mark.parametrize(
    ("columns", "text"),
    [
        ((np.array(["2026-01-31"], "datetime64[ns]"), [2], [1]), r"senders\[0\]"),
        (([1], [2], [np.timedelta64(5, "ns")]), r"amounts\[0\]"),
        (([1, 1], [2, ArrowNull()], [1, 1]), r"receivers\[1\]"),
        (([1, 2], [2, 3], [1]), "same length"),
        (([1, 2], [2, 2], [1, 1]), r"receivers\[1\]"),
        (([1, 2], [2, 3], [1, 0]), r"amounts\[1\]"),
        (([1], [2], [10**15 + 1]), r"amounts\[0\]"),
        (([1], [2], np.array([1.5])), r"amounts\[0\]"),
        (([1], [2], [True]), r"amounts\[0\]"),
        (([2**70], [2], [1]), r"senders\[0\]"),
        ((np.array([1]), np.array([-(2**63)]), np.array([1])), r"receivers\[0\]"),
        ((np.ones((1, 1), int), [2], [1]), r"senders\[0\]"),
        (([1], [None], [1]), r"receivers\[0\]"),
        (({1}, [2], [1]), "senders: must be a list"),
        (([1], [2], 1), "amounts: must be a list"),
    ],
)
async def test_bad_columns_are_named(
    columns: tuple[Any, Any, Any], text: str, bank: FakeBank, connect: Any
) -> None:
    client = await connect(bank)
    with pytest.raises(ValueError, match=text):
        await client.transfer_many(*columns)


class Frame:
    """Iterates as a data frame does: over the labels of its columns."""

    columns, shape = (2,), (1, 1)

    def __iter__(self):
        return iter(self.columns)


@pytest.mark.parametrize(
    ("columns", "cause"),
    [
        (([1], Frame(), [3]), "receivers.*table"),
        (([1, 1], [2, 3], itertools.repeat(5)), "2, 2 and more"),
        ((range(10**15), iter([2]), [5]), "same length"),
        ((itertools.repeat(1), itertools.count(2), itertools.repeat(5)), "must end"),
    ],
)
def test_tables_and_endless_columns_are_refused(columns, cause, monkeypatch) -> None:
    monkeypatch.setattr("consensus.client.arguments.UNSIZED_ROWS_MAX", 100)
    with pytest.raises(ValueError, match=cause):
        check_columns(*columns)
    assert check_columns(iter([1, 1]), map(int, "23"), itertools.repeat(5, 2)) == ([1, 1], [2, 3], [5, 5])
