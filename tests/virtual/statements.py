"""Compares statements and the whole history with what the library has told its callers."""

from collections import Counter, defaultdict

from msgspec.structs import astuple

from consensus.client.history import Missing, replicas_of
from consensus.client.results import COMMITTED, UNKNOWN
from consensus.client.statements.statement import time_of
from consensus.history.holdings import Span, without
from tests.virtual.bank import until
from tests.virtual.periods import check_discarded_period, check_periods, check_times, drop_oldest, now

BUSIEST, OTHERS = 2, 6
"""So many statements are read. The export, which has all transfers, is compared as a whole."""


async def filled(bank):
    def is_filled():
        return not any(node.status()["history"]["filling"] for node in bank.nodes.values())

    await until(is_filled, every_s=0.05, timeout_s=60)


async def exported(client):
    """The transfers of all clusters, and the slots that they lack."""
    transfers, missing = [], []
    async with replicas_of(client) as clusters:
        for replicas in clusters:
            await replicas.survey()
            async for part in replicas.all_blocks(replicas.applied):
                if isinstance(part, Missing):
                    missing.append((replicas.source.cluster, *part))
                else:
                    transfers += part.transfers()
    return transfers, missing


async def check_replicas_agree(bank):
    """Every replica has every slot that one has, with the same transfers and times, and none twice."""
    for cluster in bank.topology.clusters:
        nodes = [bank.nodes[member] for member in cluster.members]
        last = min(node.replica.applied for node in nodes)
        copies = [await _copy_of(node.engine.history, last) for node in nodes]
        assert all(copy == copies[0] for copy in copies), f"the histories of cluster {cluster.id} differ"


def _blocks_of(history):
    history._seal()
    blocks = [block for file in history.files.stored for block in _blocks_in(history.files, file)]
    return sorted(blocks + [block for block in history._memory if block not in blocks])


def _check_every_change(bank, is_whole):
    """Each version of each account is noted once, and begins with the balance of the one before."""
    changes = {}
    for cluster in bank.topology.clusters:
        for sealed in _blocks_of(bank.nodes[cluster.members[0]].engine.history):
            block = sealed.open()
            for account in set(block.versions()[0].tolist()):
                for change in block.changes(account, 2**62):
                    assert changes.setdefault((account, change.version), change) is change, change
    for (account, version), change in changes.items():
        before = changes.get((account, version - 1))
        assert before or version == 1 or not is_whole, f"the history lacks what came before {change}"
        if before or version == 1:
            balance = before.balance if before else bank.topology.initial_balance
            assert change.balance_before == balance, f"the history has a wrong balance of {account}: {change}"


async def _copy_of(history, last):
    transfers, spans = [], []
    for block in _blocks_of(history):
        assert not spans or spans[-1].last < block.span.first, f"slot {block.span.first} is noted twice"
        spans.append(block.span)
        transfers += [each for each in block.open().transfers() if each.slot <= last]
    return without(Span(1, last), spans), transfers


def _blocks_in(files, file):
    slot = file.span.first
    while slot <= file.span.last:
        yield (block := files.block_of(file, slot))
        slot = block.span.last + 1


def _told(books):
    """The transfers that must be in the history, and those that may be."""
    rows = defaultdict(Counter)
    for single in books.singles:
        for account, delta in single.legs:
            rows[single.outcome][account, str(single.id), delta] += bool(delta)
    for payment in books.payments:
        for (sender, receiver, amount), status in zip(payment.rows, payment.statuses, strict=True):
            rows[status].update([(sender, receiver, -amount), (receiver, sender, amount)])
    return +rows[COMMITTED], +rows[UNKNOWN]


def _is_wiped(cluster, span, cause, only_copies):
    return cause == "lost" and not without(span, only_copies.get(cluster, ()))


async def check_statements(bank, books, random, only_copies):
    """``only_copies`` has, by cluster, the slots that only a lost disk may have had."""
    await filled(bank)
    await check_replicas_agree(bank)
    certain, possible = _told(books)
    single_ids = {str(single.id): single for single in books.singles}
    seen, whole = Counter(), {}
    async with bank.client() as client:
        await client.ready()
        transfers, missing = await exported(client)
        assert all(_is_wiped(*each, only_copies) for each in missing), f"the history lacks {missing}"
        found, nets = Counter(), Counter()
        for _, _, sender, receiver, amount, id in map(astuple, transfers):
            if id in single_ids:
                nets.update({(sender, id): -amount, (receiver, id): amount})
            else:
                found.update([(sender, receiver, -amount), (receiver, sender, amount)])
        found.update((*key, delta) for key, delta in nets.items())
        _compare(found, certain, possible, "the history", is_whole=not missing)
        _check_every_change(bank, is_whole=not missing)

        activity = Counter(key[0] for key in certain.elements())
        accounts = [account for account, _ in activity.most_common(BUSIEST)]
        accounts += random.sample(range(1, bank.topology.accounts + 1), OTHERS)
        balances = await client.balances(accounts)
        for account in accounts:
            lines, gaps = await read_in_pages(
                client, account, random.choice((None, max(7, activity[account] // 3))), balances[account]
            )
            assert all(gap.cause == "lost" for gap in gaps) and (missing or not gaps), gaps
            own = Counter(
                (account, line.id if line.id in single_ids else line.partner, line.amount) for line in lines
            )
            told = (
                Counter({k: n for k, n in rows.items() if k[0] == account}) for rows in (certain, possible)
            )
            _compare(own, *told, f"the statement of {account}", is_whole=not gaps)
            check_times(bank, lines, single_ids)
            if not gaps:
                whole[account] = lines
        if not missing:
            seen += await _check_periods_beside_retention(bank, client, whole, random)
    return seen + Counter({"statements": len(accounts), "lost history": len(missing)})


async def _check_periods_beside_retention(bank, client, whole, random):
    """``whole`` has all lines of some accounts."""
    seen, initial, accounts = Counter(), bank.topology.initial_balance, list(whole)[: BUSIEST + 1]
    seen += await check_periods(bank, client, accounts[0], whole[accounts[0]], initial, random)
    drop_oldest(bank, random)
    whole_since = await _whole_since(bank, client)
    for account in accounts:
        seen += await check_periods(bank, client, account, whole[account], initial, random, whole_since)
    return seen


async def _whole_since(bank, client):
    """The time by which each cluster with a gap has decided a transfer after it; None if none has a gap."""
    ends = []
    async with replicas_of(client) as clusters:
        for replicas in clusters:
            await replicas.survey()
            for gap in replicas.missing(Span(1, replicas.applied))[-1:]:
                blocks = [
                    each async for each in replicas.all_blocks(replicas.applied, first=gap.span.last + 1)
                ]
                first = next((transfer for block in blocks for transfer in block.transfers()), None)
                ends.append(time_of(first.time_ms) if first else now(bank))
    return max(ends, default=None)


async def check_after_restore(bank, balances, random, only_copies, lacked, follows_reset):
    """The history has all that the bank has committed, but for the slots that the backup has ``lacked``."""
    await filled(bank)
    await check_replicas_agree(bank)
    async with bank.client() as client:
        await client.ready()
        _, missing = await exported(client)
        for cluster, span, cause in missing:
            parts = without(span, lacked.get(cluster, ()))
            assert all(_is_wiped(cluster, part, cause, only_copies) for part in parts), missing
        _check_every_change(bank, is_whole=not missing)
        for account in random.sample(sorted(balances), 4):
            lines, gaps = await read_in_pages(client, account, None, balances[account])
            assert {gap.cause for gap in gaps} <= {cause for *_, cause in missing}, gaps
            if missing:
                continue
            whole_since = None
            if follows_reset:
                await check_discarded_period(bank, client, account)
                whole_since = lines[-1].time if lines else now(bank)
            await check_periods(
                bank, client, account, lines, bank.topology.initial_balance, random, whole_since
            )


def _compare(found, certain, possible, what, is_whole):
    assert not (extra := found - certain - possible), f"{what} has what did not commit: {list(extra)[:3]}"
    assert not (is_whole and (lacking := certain - found)), f"{what} lacks commits: {list(lacking)[:3]}"


async def read_in_pages(client, account, limit, balance):
    """All lines and gaps. Each page must add up, and begin where the one before has ended."""
    lines, gaps, cursor = [], [], None
    while True:
        page = await client.statement(account, limit=limit, cursor=cursor)
        between = sum(gap.amount for gap in page.gaps if not gap.brought_forward)
        assert page.closing_balance == balance and page.complete == (not page.gaps), page
        balance -= sum(line.amount for line in page.results) + between
        assert page.opening_balance == balance, page
        lines, gaps, cursor = lines + page.results, gaps + page.gaps, page.next
        if cursor is None:
            forward = sum(gap.amount for gap in gaps if gap.brought_forward)
            assert balance - forward == client.topology.initial_balance, page
            return lines, gaps
