"""A restore into a bank of another shape is refused with steps that lead to one that fits."""

import re
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from consensus.backups import backup_archive, checking, restoring
from consensus.backups.backup_file import Backup, BackupError
from consensus.protocol.topology_file import generate
from consensus.protocol.topology_hosts import with_new_cluster


def bank(clusters, added=0, accounts=60, balance=10):
    topology = generate(clusters, 1, accounts, balance)
    for _ in range(added):
        topology = with_new_cluster(topology, ["127.0.0.1"])
    return topology


async def refusal(source, target, monkeypatch):
    ranges = {str(each.id): [each.first_account, each.last_account] for each in source.clusters}
    metadata = Backup("", 0, source.accounts, source.initial_balance, ranges)
    checked = SimpleNamespace(contents=SimpleNamespace(metadata=metadata), faults=[], inventories={})
    fleet = SimpleNamespace(follow=AsyncMock(return_value=target), exclusive=Mock(side_effect=BackupError()))
    monkeypatch.setattr(backup_archive, "opened", lambda path: nullcontext(SimpleNamespace(name=path)))
    monkeypatch.setattr(checking, "check", lambda *_, **__: checked)
    with pytest.raises(BackupError) as caught:
        await restoring.restore(fleet, "backup.zip", print)
    return str(caught.value)


@pytest.mark.parametrize("source", [bank(2), bank(2, 1), bank(2, 3)], ids=["2", "2+1", "2+3"])
@pytest.mark.parametrize("target", [(2, 0), (2, 1), (3, 0), (1, 2), (2, 0, 61), (2, 1, 60, 11)], ids=str)
async def test_the_steps_of_a_refusal_work(source, target, monkeypatch):
    advice = await refusal(source, bank(*target), monkeypatch)
    clusters, added, *others = target
    if start := re.search(r"--clusters (\d+) --accounts (\d+) --balance (\d+)", advice):
        added, (clusters, *others) = 0, map(int, start.groups())
    if adding := re.search(r"add (a|\d+) cluster", advice):
        added += int(adding[1].replace("a", "1"))
    assert await refusal(source, bank(clusters, added, *others), monkeypatch) == ""


async def test_equal_sizes_with_other_ranges_name_the_range(monkeypatch):
    first, second = bank(2).clusters
    uneven = replace(bank(2), clusters=(replace(first, last_account=3), replace(second, first_account=4)))
    assert "accounts 1 to 3" in await refusal(uneven, bank(2), monkeypatch)
