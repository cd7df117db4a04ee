"""Read from cursor to cursor, the pages have each commit once, or say what they lack."""

import asyncio
import shutil

import pytest

from consensus.client.errors import OperatorError
from consensus.client.exports import history_page
from consensus.client.exports.history_page import Cursor
from consensus.client.exports.history_reading import MismatchError
from consensus.client.history import Replicas
from consensus.storage.history_room import Room
from tests.virtual.bank import Setup, on_virtual_bank, until
from tests.virtual.following import Follower
from tests.virtual.test_export import PAYMENTS, TWO, kill, pay
from tests.virtual.test_export_positions import FORGETFUL, TO_AND_FRO, put_back, restart
from tests.virtual.test_heirs import TRIOS, switch_off
from tests.virtual.test_history_backups import PAIR, named, restore, save

BULK = [(1, 2 + i, 1) for i in range(7)]


def legs_of(payments):
    return [[(sender, -amount), (receiver, amount)] for sender, receiver, amount in payments]


async def pay_in_bulk(bank, payments=BULK):
    async with bank.client() as client:
        await client.transfer_many(*zip(*payments, strict=True))


@pytest.mark.parametrize("limit", [1, 3, 1_000])
@on_virtual_bank(TWO)
async def test_pages_of_any_size_have_what_moved_money_in_its_order(bank, limit):
    follower = Follower(bank)
    assert await follower.rest(limit) == []
    await pay(bank, PAYMENTS[:4])
    await pay_in_bulk(bank)
    async with bank.client() as client:
        await client.submit((15, 4, 5, -7, 9, 0, 6, 3))
        await client.open_accounts(2)
        assert (await client.transfer(3, 4, 5_000)).outcome == "aborted"
    *transfers, split = await follower.rest(limit)
    assert transfers == legs_of(PAYMENTS[:4] + BULK)
    assert sorted(split) == [(5, -7), (6, 3), (9, 0), (15, 4)]
    assert (await follower.rest(limit), follower.gaps) == ([], [])
    await follower.check()


@pytest.mark.long
@on_virtual_bank(Setup(clusters=2, accounts=20, limits={"checkpoint_slots": 10}))
async def test_a_page_does_not_read_again_the_slots_of_a_cluster_that_only_receives(bank, monkeypatch):
    async def fetch(replicas, node, slot):
        fetched.append(slot)
        return await real_fetch(replicas, node, slot)

    follower, fetched, real_fetch = Follower(bank), [], Replicas._fetch
    await pay(bank, [(11, 12, 1), *[(1, 12, 1)] * 80])
    await follower.rest()
    monkeypatch.setattr(Replicas, "_fetch", fetch)
    await pay(bank, TO_AND_FRO)
    assert await follower.rest() == legs_of(TO_AND_FRO)
    assert len(fetched) <= 4


@on_virtual_bank(Setup(clusters=1, accounts=20))
async def test_following_does_not_cut_the_history_into_small_blocks(bank):
    follower = Follower(bank)
    for _ in range(5):
        await pay(bank, TO_AND_FRO)
        assert await follower.rest() == legs_of(TO_AND_FRO)
    assert all(len(node.engine.history._unwritten()) == 1 for node in bank.nodes.values())


@on_virtual_bank(TWO)
async def test_a_dead_cluster_holds_up_only_its_own_commits(bank):
    follower = Follower(bank)
    await pay(bank, PAYMENTS[:2])
    kill(bank, 4, 5, 6)
    page = await follower.page()
    assert [commit.legs for commit in page.commits] == legs_of(PAYMENTS[:1])
    assert [(gap.cluster, gap.cause) for gap in page.gaps] == [(2, "unreachable")]
    assert not (await follower.page()).has_news
    for node in (4, 5, 6):
        bank.start(node)
    assert await follower.rest() == legs_of(PAYMENTS[1:2])


@pytest.mark.long
@on_virtual_bank(FORGETFUL)
async def test_the_rest_of_a_bulk_that_was_dropped_is_a_gap_once(bank, monkeypatch):
    follower = Follower(bank)
    await pay_in_bulk(bank)
    slot = (await follower.page(3)).commits[-1].slot
    while any(bank.nodes[node].engine.history.holdings().has(slot) for node in (1, 2, 3)):
        await pay(bank, TO_AND_FRO * 5)
    monkeypatch.setattr(Room, "bound", lambda *_: 2**30)
    await follower.rest(7)
    assert [(gap.cluster, gap.cause) for gap in follower.gaps] == [(1, "retention")]


@pytest.mark.long
@pytest.mark.parametrize("read_first", [2, 9, 12])
@on_virtual_bank(TWO)
async def test_a_restore_is_named_once_and_repeats_nothing_even_within_a_bulk(bank, read_first):
    follower = Follower(bank)
    await named(bank)
    await pay_in_bulk(bank)
    await save(bank)
    await pay_in_bulk(bank)
    await follower.page(read_first)
    await restore(bank)
    await pay(bank, PAYMENTS[:4])
    assert [(await follower.page(1)).began_anew for _ in range(2)] == [True, False]
    await follower.check()
    assert [commit.legs for commit in follower.commits[read_first:]] == legs_of(
        BULK[read_first:] + PAYMENTS[:4]
    )
    assert follower.gaps == []


@pytest.mark.long
@on_virtual_bank(TWO)
async def test_a_cursor_stops_growing_with_resets(bank, monkeypatch):
    monkeypatch.setattr(history_page, "EARLIER_MAX", 3)
    follower = Follower(bank)
    await follower.page()
    for _ in range(4):
        async with bank.admin() as admin:
            await admin.reset()
        await pay(bank, TO_AND_FRO)
        page = await follower.page()
        assert (page.began_anew, len(page.commits)) == (True, 2)
        assert {gap.cause for gap in page.gaps} == {"restore"}
    assert len(page.next.position.earlier) == 2


@pytest.mark.long
@pytest.mark.parametrize("restored", [1, 2])
@on_virtual_bank(PAIR)
async def test_a_backup_that_is_older_than_a_cursor_remembers_repeats_nothing(bank, monkeypatch, restored):
    monkeypatch.setattr(history_page, "EARLIER_MAX", 3)
    follower = Follower(bank)
    await named(bank)
    for number in range(3):
        await pay(bank, PAYMENTS[:4])
        await follower.rest()
        await save(bank, f"backup {number}")
        await restore(bank, f"backup {number}")
    await follower.rest()
    await restore(bank, f"backup {restored}")
    if restored == 2:
        await follower.check()
    else:
        with pytest.raises(MismatchError, match="older"):
            await follower.page()


@pytest.mark.long
@on_virtual_bank(Setup(clusters=1, accounts=20))
async def test_a_deposed_leader_that_answers_alone_does_not_end_a_cursor(bank):
    follower, deposed = Follower(bank), bank.leader(1).me
    others = [node for node in bank.nodes if node != deposed]
    began_s = bank.loop.now
    bank.nodes[deposed].replica.paxos.hold(60_000_000)
    bank.network.cut([deposed], others, span_s=50)
    bank.network.cut(others, [deposed], span_s=50)
    bank.processes[deposed].pause(25)
    await until(lambda: any(bank.nodes[node].replica.leads for node in others))
    await pay(bank, TO_AND_FRO)
    assert await follower.rest() == legs_of(TO_AND_FRO)
    kill(bank, *others)
    await asyncio.sleep(began_s + 26 - bank.loop.now)
    assert bank.nodes[deposed].replica.leads
    with pytest.raises(OperatorError) as refusal:
        await follower.page()
    assert not isinstance(refusal.value, MismatchError)
    for node in others:
        bank.start(node)
    await asyncio.sleep(60)
    await pay(bank, TO_AND_FRO)
    assert await follower.rest() == legs_of(TO_AND_FRO)


@pytest.mark.long
@on_virtual_bank(TWO)
async def test_a_cursor_is_refused_if_a_copy_has_undone_the_bulk_in_which_it_stands(bank):
    follower = Follower(bank)
    await restart(bank, shutil.copytree)
    await pay_in_bulk(bank)
    await follower.page(3)
    await restart(bank, put_back)
    for _ in range(3):
        await pay_in_bulk(bank)
    with pytest.raises(MismatchError):
        await follower.page()


@pytest.mark.long
@on_virtual_bank(TRIOS)
async def test_a_cursor_goes_on_in_a_cluster_that_has_retired(bank):
    follower = Follower(bank)
    await pay_in_bulk(bank)
    await follower.page(3)
    await switch_off(bank, 1, heir=2)
    await pay(bank, TO_AND_FRO)
    assert await follower.rest(2) == legs_of(BULK[3:] + TO_AND_FRO)


def test_a_cursor_that_was_cut_or_changed_is_refused():
    text = str(Cursor(is_at_end=True))
    assert Cursor.parse(text).is_at_end
    changed = text[:9] + text[10] + text[9] + text[11:]
    for damaged in (*(text[:i] for i in range(len(text))), changed, "ü", "7"):
        with pytest.raises(ValueError, match="damaged"):
            Cursor.parse(damaged)
