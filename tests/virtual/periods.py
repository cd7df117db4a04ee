"""Asks for random periods, and compares the answers with a whole statement that has been checked."""

from collections import Counter
from datetime import UTC, datetime, timedelta

import pytest

from consensus.storage.history_room import Room
from tests.virtual.bank import EPOCH_S

PERIODS = 4
"""For each account."""
MS = timedelta(milliseconds=1)


def now(bank):
    return at(bank.loop.now)


def at(loop_s):
    return datetime.fromtimestamp(EPOCH_S, UTC) + int(loop_s * 1_000) * MS


def check_times(bank, lines, singles):
    """Each line's time lies between the call that sent its transfer and the answer."""
    skew = timedelta(seconds=max(map(abs, bank.setup.skews_s.values()), default=0)) + MS
    for line in lines:
        if single := singles.get(line.id):
            assert at(single.began_s) - skew <= line.time <= at(min(single.ended_s, bank.loop.now)) + skew, (
                line
            )


def drop_oldest(bank, random):
    """Make the nodes of each cluster drop some share of their files."""
    for cluster in bank.topology.clusters:
        share = random.choice((0, 0.3, 0.7, 1))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Room, "bound", lambda room, size, incoming=0, share=share: int(size * share))
            for node in cluster.members:
                bank.nodes[node].engine.history.files.check()


async def check_periods(bank, client, account, lines, opening, random, whole_since=None):
    """``lines`` are all that the account has had since it had the balance ``opening``, newest first.

    No period that begins after ``whole_since`` may have a gap. None means that no period may have one.
    """
    seen, first = Counter(), min((line.time for line in lines), default=now(bank))
    moments = [line.time + random.choice((0, 1)) * MS for line in random.sample(lines, min(8, len(lines)))]
    moments += [at(random.uniform(0, bank.loop.now + 1)) for _ in range(4)]
    for _ in range(PERIODS):
        since, until = sorted(random.sample(moments, 2))
        since, until = random.choice(((since, until), (since, until), (since, None), (None, until)))
        asked_at = now(bank)
        pages = await _pages(client, account, since, until, random.choice((None, max(3, len(lines) // 3))))
        found = [line for page in pages for line in page.results]
        gaps = [gap for page in pages for gap in page.gaps]
        top, bottom, context = pages[0], pages[-1], f"{since} to {until}: {pages[0]}"[:3_000]
        between = sum(gap.amount for gap in gaps if not gap.brought_forward)
        assert bottom.opening_balance + sum(line.amount for line in found) + between == top.closing_balance
        assert all(page.complete == (not page.gaps) for page in pages), context
        seen[f"period with{'' if gaps else 'out'} gaps"] += 1
        if any(bank.setup.skews_s.values()):  # lines may fall on the wrong side of either end
            assert gaps or found == [each for each in lines if _is_between(each, found)], context
            continue
        inside = [each for each in lines if (since or each.time) <= each.time < (until or each.time + MS)]
        assert found == [each for each in inside if not any(_has(gap, each) for gap in gaps)], context
        assert not gaps or (whole_since and (since is None or since <= whole_since)), context
        for gap in gaps:
            for line in (each for each in lines if _has(gap, each)):
                assert (gap.after or line.time) <= line.time <= (gap.before or line.time), context
                assert not (gap.brought_forward and until and line.time >= until), context
        ends = (
            (since, bottom.opening_balance, bottom.opening_known, bottom.opening_time),
            (until, top.closing_balance, top.closing_known, top.closing_time),
        )
        for end, balance, is_known, time in ends:
            seen["balance of another time"] += not is_known
            assert is_known or whole_since or (end and end > asked_at), context
            if is_known and end:
                assert balance == _balance_before(end, lines, opening), context
            elif time and (time >= first or not gaps):  # any balance of that millisecond
                within = [each.balance for each in lines if each.time == time]
                assert balance in (_balance_before(time, lines, opening), *within), context
    return seen


async def check_discarded_period(bank, client, account):
    """A period at the beginning of the run, before a reset or a restore."""
    if not any(bank.setup.skews_s.values()):
        page = await client.statement(account, until=at(0.5))
        assert (page.complete, page.closing_known, page.results) == (False, False, []), page
        assert not any(gap.brought_forward for gap in page.gaps), page
        assert at(0.5) < page.closing_time <= now(bank) and at(0.5) < page.history_begins <= now(bank), page


async def _pages(client, account, since, until, limit):
    pages = [await client.statement(account, since=since, until=until, limit=limit)]
    while pages[-1].next:
        pages.append(await client.statement(account, cursor=pages[-1].next, limit=limit))
    return pages


def _has(gap, line):
    return gap.first_version <= line.version <= gap.last_version


def _is_between(line, found):
    return bool(found) and found[-1].version <= line.version <= found[0].version


def _balance_before(time, lines, opening):
    return next((line.balance for line in lines if line.time < time), opening)
