"""The store's database writer: group commits, isolation of errors, the queue limit, and shutdown."""

import asyncio
import threading
import time

import pytest


@pytest.fixture
def writer(transactional_db: None):
    from bankweb import store

    store.close()  # discard an earlier test's writer, so that the commit count starts at 0
    yield store.writer()
    store.close()


async def test_queued_writes_are_committed_together(writer) -> None:
    may_finish, handler_started = threading.Event(), threading.Event()
    groups: list[list[int]] = []

    def double_when_released(items: list[int]) -> list[int]:
        groups.append(items)
        handler_started.set()
        may_finish.wait(60)
        return [item * 2 for item in items]

    first_write = asyncio.create_task(writer.write(double_when_released, 0))
    await asyncio.to_thread(handler_started.wait, 10)
    queued_writes = [
        asyncio.create_task(writer.write(double_when_released, number)) for number in range(1, 100)
    ]
    await asyncio.sleep(0)
    may_finish.set()
    assert await first_write == 0
    assert await asyncio.gather(*queued_writes) == [number * 2 for number in range(1, 100)]
    assert groups == [[0], list(range(1, 100))]
    assert writer.commits == 2


async def test_writes_of_tasks_that_are_ready_together_share_a_commit(writer) -> None:
    async def write_slowly(number: int) -> int:
        time.sleep(0.002)  # noqa: ASYNC251  (leaves the writer time to begin too early)
        return await writer.write(list, number)

    assert await asyncio.gather(*map(write_slowly, range(10))) == list(range(10))
    assert writer.commits == 1


async def test_bad_item_does_not_fail_the_rest_of_its_group(writer) -> None:
    from bankweb.store import StoreError

    may_finish, handler_started = threading.Event(), threading.Event()

    def block_writer(items: list[None]) -> list[None]:
        handler_started.set()
        may_finish.wait(60)
        return items

    def reject_three(items: list[int]) -> list[int]:
        if 3 in items:
            raise ValueError("three")
        return items

    blocking_write = asyncio.create_task(writer.write(block_writer, None))
    await asyncio.to_thread(handler_started.wait, 10)
    tasks = [asyncio.create_task(writer.write(reject_three, number)) for number in range(6)]
    await asyncio.sleep(0)
    may_finish.set()
    await blocking_write
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert [result for result in results if not isinstance(result, StoreError)] == [0, 1, 2, 4, 5]


async def test_locked_database_fails_a_whole_group_without_retrying_its_items(
    writer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Retrying each item would wait for the lock again each time: an hour for a few hundred items."""
    from django.db import OperationalError

    from bankweb import store

    group_sizes: list[int] = []

    def raise_locked(group: list[object]) -> list[object]:
        group_sizes.append(len(group))
        raise OperationalError("database is locked")

    monkeypatch.setattr(store, "_apply", raise_locked)
    writes = [writer.write(len, number) for number in range(50)]
    results = await asyncio.gather(*writes, return_exceptions=True)
    assert {type(result) for result in results} == {store.StoreError}
    assert sum(group_sizes) == 50


async def test_write_together_is_atomic(writer) -> None:
    from bankweb.identity import action_log
    from bankweb.identity.models import Action
    from bankweb.store import StoreError

    def failing_handler(items: list[int]) -> list[None]:
        raise ValueError(items)

    with pytest.raises(StoreError, match="ValueError"):
        await writer.write_together(action_log.entry("a", "c", {}, "ok"), (failing_handler, 1))
    assert await Action.objects.acount() == 0
    await writer.write_together(action_log.entry("a", "c", {}, "ok"), action_log.entry("b", "c", {}, "ok"))
    assert await Action.objects.acount() == 2


async def test_failed_write_is_rolled_back(writer) -> None:
    from django.utils import timezone

    from bankweb.identity.models import Action
    from bankweb.store import StoreError

    def write_then_fail(items: list[str]) -> list[None]:
        Action.objects.create(at=timezone.now(), actor="a", command="c", result=items[0])
        raise RuntimeError("after the first write")

    with pytest.raises(StoreError, match="RuntimeError"):
        await writer.write(write_then_fail, "x")
    assert await Action.objects.acount() == 0


@pytest.mark.long
async def test_the_queue_is_bounded(writer) -> None:
    from bankweb.store import GROUP_MAX, QUEUE_MAX, StoreOverloadedError

    may_finish, handler_started = threading.Event(), threading.Event()

    def block_writer(items: list[int]) -> list[int]:
        handler_started.set()
        may_finish.wait(60)
        return items

    tasks = [asyncio.create_task(writer.write(block_writer, 0))]
    await asyncio.to_thread(handler_started.wait, 10)
    tasks += [asyncio.create_task(writer.write(block_writer, number)) for number in range(QUEUE_MAX)]
    await asyncio.sleep(0)
    with pytest.raises(StoreOverloadedError):
        await writer.write(block_writer, -1)
    may_finish.set()
    await asyncio.gather(*tasks)
    assert writer.commits == 1 + QUEUE_MAX // GROUP_MAX


async def test_close_finishes_queued_writes_and_refuses_new_ones(writer) -> None:
    from bankweb import store
    from bankweb.store import StoreError

    written_items: list[int] = []

    def record_items(items: list[int]) -> list[None]:
        written_items.extend(items)
        return [None] * len(items)

    tasks = [asyncio.create_task(writer.write(record_items, number)) for number in range(10)]
    await asyncio.sleep(0)
    await asyncio.to_thread(store.close)
    await asyncio.gather(*tasks)
    assert sorted(written_items) == list(range(10))
    with pytest.raises(StoreError, match="stopping"):
        await writer.write(record_items, 11)
