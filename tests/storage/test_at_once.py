"""Journal writes with ``flush(at_once=True)``, which run directly on the event loop's thread.

The tests cover when such a direct write falls back to the writer thread, and that direct writes and writes by
the thread can be mixed in one journal.
"""

import asyncio
import errno
import random
import threading
from types import SimpleNamespace

import pytest

from consensus.storage import writer
from consensus.storage.journal import Journal
from tests.storage.test_journal import HEAD, TEST_SEGMENT_BYTES, JournalHarness, accepted_value
from tests.waiting import until


@pytest.fixture(autouse=True)
def instant_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stop the writer's clock, so that no write counts as slow on a busy machine."""
    monkeypatch.setattr(writer, "time", SimpleNamespace(monotonic_ns=lambda: 0))


def append_and_flush(journal: Journal, slot: int, at_once: bool = True, size: int = 100) -> None:
    journal.append(accepted_value(slot, size), slot)
    journal.flush(0, at_once=at_once)


async def test_direct_write_is_immediate_but_its_callback_comes_later(shelf: JournalHarness) -> None:
    journal = shelf.open()
    append_and_flush(journal, 1)
    assert shelf.files.writers == [threading.get_ident()] and journal.synced == 0 and not shelf.synced
    await until(lambda: shelf.synced == [1])
    assert shelf.recover().records == [HEAD, accepted_value(1)]


async def test_no_direct_write_while_the_writer_thread_is_busy(shelf: JournalHarness) -> None:
    journal = shelf.open()
    shelf.files.gate.clear()
    append_and_flush(journal, 1, at_once=False)
    append_and_flush(journal, 2)  # does not wait for the gate
    assert not shelf.files.writes
    shelf.files.gate.set()
    await until(lambda: journal.synced == 2)
    assert threading.get_ident() not in shelf.files.writers
    append_and_flush(journal, 3)
    assert shelf.files.writers[-1] == threading.get_ident()
    await until(lambda: journal.synced == 3)


@pytest.mark.parametrize(("write_ms", "count"), [(50, 1), (10, 6)])
async def test_no_direct_write_for_a_second_after_slow_writes(
    shelf: JournalHarness, monkeypatch: pytest.MonkeyPatch, write_ms: int, count: int
) -> None:
    now_ns = 0
    write_duration_ns = 0

    def clock() -> int:
        nonlocal now_ns
        now_ns += write_duration_ns
        return now_ns

    monkeypatch.setattr(writer, "time", SimpleNamespace(monotonic_ns=clock))
    journal = shelf.open()
    write_duration_ns = write_ms * 1_000_000
    for number in range(1, count + 1):
        append_and_flush(journal, number)
    write_duration_ns = 0
    append_and_flush(journal, count + 1)
    await until(lambda: journal.synced == count + 1)
    now_ns += writer.SLOW_FOR_NS
    append_and_flush(journal, count + 2)
    were_direct = [thread_id == threading.get_ident() for thread_id in shelf.files.writers]
    assert were_direct == [True] * count + [False, True]
    await until(lambda: journal.synced == count + 2)


async def test_failure_is_reported_once_and_stops_all_writes(shelf: JournalHarness) -> None:
    journal = shelf.open()
    shelf.files.error = errno.EIO
    append_and_flush(journal, 1)
    shelf.files.error = None
    append_and_flush(journal, 2)
    append_and_flush(journal, 3, at_once=False)
    await until(lambda: bool(shelf.failures))
    assert journal.close()
    await asyncio.sleep(0)
    (failure,) = shelf.failures
    assert "writing" in str(failure)
    assert not shelf.files.writes and not shelf.synced


@pytest.mark.parametrize("seed", range(4))
async def test_direct_and_threaded_writes_form_one_journal(shelf: JournalHarness, seed: int) -> None:
    rng = random.Random(seed)
    journal = shelf.open()
    sizes = [rng.randrange(1, TEST_SEGMENT_BYTES // 8) for _ in range(60)]
    for slot, size in enumerate(sizes, 1):
        append_and_flush(journal, slot, at_once=rng.random() < 0.6, size=size)
        if rng.random() < 0.5:
            await until(lambda slot=slot: journal.synced == slot)  # type: ignore[misc]
    await until(lambda: journal.synced == len(sizes))
    assert journal.close()
    assert len(shelf.names()) > 4, "the writes span several segments"
    recovered = shelf.recover()
    assert not recovered.loss
    accepted_values = [record for record in recovered.records if type(record) is type(accepted_value(1))]
    assert accepted_values == [accepted_value(slot, size) for slot, size in enumerate(sizes, 1)]
    shelf.files.close(recovered.current.fd)
