"""The uncompiled planner, the groups that it shares with the map, and the map's picture."""

from typing import Any

import numpy as np
import pytest

from consensus.benchmark.communities import Traffic
from consensus.redistribution import picture
from consensus.redistribution.partitioner import planner, quick
from consensus.redistribution.partitioner.groups import find_groups
from consensus.redistribution.partitioner.hgr import parse, text_of
from consensus.redistribution.partitioner.planner import Options, Plan
from consensus.redistribution.partitioner.traffic import Sample
from consensus.redistribution.picture import Picture

ACCOUNTS = 1_800
CLUSTERS = [1, 2, 3]
RANGES = (np.arange(ACCOUNTS) * 3 // ACCOUNTS).astype(np.int32)


def draw(traffic: Traffic, count: int = 4 * ACCOUNTS) -> Sample:
    drawn = traffic.transfers(count)
    return Sample(traffic.accounts, drawn.start, drawn.accounts, np.zeros(traffic.accounts, dtype=np.int64))


def plan(sample: Sample, locked: Any = (), **options: Any) -> Plan:
    return quick.plan(sample, RANGES, Options(3, **options), np.array(locked, dtype=np.int64))


def placement_after(made: Plan) -> Any:
    blocks = RANGES.copy()
    blocks[[move.account for move in made.moves]] = [move.target for move in made.moves]
    return blocks


@pytest.mark.parametrize(("kind", "pct_max"), [("planted", 8.0), ("lfr", 15.0), ("multi", 10.0)])
def test_plan_keeps_its_promise_on_later_traffic(kind: str, pct_max: float) -> None:
    traffic = Traffic(kind, ACCOUNTS, seed=1)
    made = plan(draw(traffic))
    later_pct = draw(traffic, 30_000).cross_shard_pct(placement_after(made))
    assert later_pct < pct_max and abs(later_pct - made.predicted.cross_shard_pct) < 2
    assert max(made.predicted.account_imbalance_pct, made.predicted.load_imbalance_pct) < 3.1


@pytest.mark.parametrize("is_quick", [True, False])
def test_a_new_cluster_gets_whole_groups(is_quick: bool) -> None:
    traffic = Traffic("planted", ACCOUNTS, seed=1)
    blocks, sample = placement_after(plan(draw(traffic))), draw(traffic)
    if is_quick:
        made = quick.plan(sample, blocks, Options(4), np.zeros(0, dtype=np.int64))
    else:
        made = planner.plan(sample, blocks, Options(4))
    blocks[[move.account for move in made.moves]] = [move.target for move in made.moves]
    later = draw(traffic, 30_000).figures(blocks, 4)
    assert later["cross_shard_pct"] < 10 and later["load_imbalance_pct"] < 8


@pytest.mark.long
def test_each_move_saves_what_a_recount_finds() -> None:
    sample = draw(Traffic("multi", ACCOUNTS, seed=2))
    blocks = RANGES.copy()
    for move in plan(sample).moves[:60]:
        assert blocks[move.account] == move.source
        before = sample.km1(blocks).sum()
        blocks[move.account] = move.target
        assert before - sample.km1(blocks).sum() == move.saved


def test_locks_and_budget_are_respected() -> None:
    sample = draw(Traffic("planted", ACCOUNTS, seed=1))
    made = plan(sample, locked=range(0, ACCOUNTS, 50), max_moves=400)
    assert len(made.moves) == 400 and all(move.account % 50 for move in made.moves)
    assert made.predicted.cross_shard_pct < 55 and made.predicted.account_imbalance_pct < 10


def test_random_traffic_is_refused() -> None:
    assert plan(draw(Traffic("uniform", ACCOUNTS, seed=1))).status == "refused"


@pytest.mark.parametrize("is_quick", [True, False])
def test_plan_for_hubs_only_evens_out_the_load_and_promises_no_more(is_quick: bool) -> None:
    traffic = Traffic("zipf", ACCOUNTS, seed=1)
    sample = draw(traffic, 12_000)
    made = plan(sample) if is_quick else planner.plan(sample, RANGES, Options(3))
    assert made.predicted.load_imbalance_pct < 3.1 < 10 < made.before.load_imbalance_pct
    later_pct = draw(traffic, 30_000).cross_shard_pct(placement_after(made))
    assert len(made.moves) < ACCOUNTS / 5 and abs(later_pct - made.predicted.cross_shard_pct) < 2


def test_given_partition_is_reached_with_the_fewest_moves() -> None:
    given = (RANGES + 1) % 3  # the present placement under other names
    given[5] = given[-1]
    made = quick.adopt(draw(Traffic("planted", ACCOUNTS, seed=1)), RANGES, given, 3)
    assert [move[:3] for move in made.moves] == [(5, 0, 2)]


def test_groups_are_the_communities_that_made_the_traffic() -> None:
    traffic = Traffic("planted", ACCOUNTS, seed=3)
    groups = find_groups(draw(traffic))
    agreeing = sum(np.bincount(traffic.community[groups == group]).max() for group in range(groups.max() + 1))
    assert agreeing > 0.97 * ACCOUNTS and groups.max() + 1 == pytest.approx(60, abs=3)


@pytest.mark.parametrize(
    ("kind", "count", "verdict"),
    [
        ("planted", 7_000, "scattered"),
        ("lfr", 7_000, "scattered"),
        ("uniform", 4_000, "no_groups"),
        ("uniform", 30_000, "no_groups"),
        ("zipf", 7_000, "hubs"),
        ("planted", 500, "too_little"),
        ("planted", 0, "too_little"),
    ],
)
def test_verdict_says_what_the_traffic_is_like(kind: str, count: int, verdict: str) -> None:
    document = Picture(draw(Traffic(kind, ACCOUNTS, seed=1), count), RANGES, CLUSTERS).document()
    assert document["verdict"] == verdict
    assert (document["group_count"] > 0) == (verdict == "scattered")


def test_groups_that_share_a_cluster_are_together() -> None:
    traffic = Traffic("planted", ACCOUNTS, seed=1)
    assert Picture(draw(traffic), traffic.community % 3, CLUSTERS).verdict == "together"


def test_few_transfers_are_drawn_exactly() -> None:
    transfers = [[1, 700], [700, 1_300], [5, 6]]
    document = Picture(Sample.of(ACCOUNTS, transfers), RANGES, CLUSTERS, is_few=True).document([[700, 2, 1]])
    assert sorted([first + 1, other + 1] for first, other in document["ties"]) == sorted(transfers)
    assert [document["groups"][account - 1] for account in (1, 700, 1_300, 5, 6, 7)] == [0, 0, 0, 1, 1, -1]
    assert (document["order"], document["owners"][699], document["targets"][699]) == ([699], 2, 1)


def test_sampled_dots_keep_the_groups_and_the_share(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(picture, "DOTS_MAX", 700)
    monkeypatch.setattr(picture, "IDLE_DOTS_MAX", 100)
    sample = draw(Traffic("planted", ACCOUNTS, seed=1))
    made = plan(sample)
    moves = [[move.account + 1, move.source + 1, move.target + 1] for move in made.moves]
    document = Picture(sample, RANGES, CLUSTERS).document(moves)
    assert len(document["dots"]) <= 700 and document["per_dot"] == 3
    assert document["owners"] == [RANGES[account - 1] + 1 for account in document["dots"]]
    assert len(document["cut_nets"]) == picture.CUT_NETS_MAX
    assert all(set(net["accounts"]) <= set(document["dots"]) for net in document["cut_nets"])
    assert (np.bincount(np.array(document["groups"]) + 1) >= 25).sum() >= 8
    for name, blocks in (("owners", RANGES), ("targets", placement_after(made))):
        ends = np.array(document[name])[np.array(document["ties"])]
        assert 100 * (ends[:, 0] != ends[:, 1]).mean() == pytest.approx(sample.cross_shard_pct(blocks), abs=4)


def test_traffic_file_has_each_net_once_with_its_weight() -> None:
    graph = parse(text_of(Sample.of(9, [[1, 2], [2, 1], [3, 9, 4], [5, 5]])).encode(), "traffic.hgr")
    assert (graph.vertices, graph.pins.tolist(), graph.net_weight.tolist()) == (9, [0, 1, 2, 3, 8], [2, 1])
