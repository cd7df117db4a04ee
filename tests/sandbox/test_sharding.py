"""Learn's chapter on sharding: its figures are the benchmark's, and its stories say what they show."""

import random
import re

import msgspec
import numpy as np
import pytest

from consensus.benchmark.epochs.options import EpochOptions
from consensus.benchmark.epochs.rows import Rows
from consensus.benchmark.epochs.sorting import Sorting
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology_file import generate
from consensus.sandbox.exercises.files import built_in
from consensus.sandbox.play import Request, play
from consensus.sandbox.sharding.small_map import ACCOUNTS, NAMES, ROUNDS, SEED, TRAFFIC, SmallMap
from consensus.sandbox.stories import sharding_stories
from tests.course.mark.test_marking import marks_of

FIGURE = re.compile(r"\{(?:(\d+)\.)?(\w+)\}")


def scenes_of(name):
    story = next(each for each in sharding_stories() if each.name == name)
    answer = play(Request(map=story.map, moves=tuple(story.moves)))
    assert not answer.refused
    return [beat.scene for beat in answer.beats]


def series(name, figure):
    return [scene["figures"].get(figure) for scene in scenes_of(name)]


@pytest.mark.parametrize("traffic", TRAFFIC)
@pytest.mark.parametrize(
    ("placement", "moves"),
    [("ranges", []), ("hash", ["place hash"]), ("ours", ["place hash", "place directory", "learn"])],
)
def test_a_replay_in_epochs_gives_the_same_figures(traffic, placement, moves):
    state = SmallMap(traffic)
    for move in moves:
        state.make(move)
    pairs = np.array(2 * ROUNDS * TRAFFIC[traffic], dtype=np.int32) - 1
    rows = Rows(NAMES, pairs, np.ones(len(pairs), dtype=np.int64), [0, len(pairs) // 2, len(pairs)])
    options = EpochOptions.of({"epochs": 2, "placement": placement, "newcomers": "anywhere", "seed": SEED})
    sorting = Sorting(rows, options, [len(NAMES)] * 3)
    sorting.open()
    sorting.owners = sorting.plan()
    epoch = sorting.open()
    assert (sorting.owners + 1).tolist() == list(state.owners.values())
    assert epoch["cross_shard_pct"] == round(100 * state.across / len(state.transfers), 2)
    assert epoch["load_imbalance_pct"] == round(100 * (3 * max(state.loads) / sum(state.loads) - 1), 2)


@pytest.mark.parametrize("story", sharding_stories(), ids=lambda story: story.name)
def test_each_beat_has_a_caption_whose_figures_the_engine_gives(story):
    scenes = scenes_of(story.name)
    assert list(story.captions) == list(range(len(scenes)))
    for beat, caption in story.captions.items():
        assert all(name in scenes[int(at or beat)]["figures"] for at, name in FIGURE.findall(caption))


def test_the_stories_answers_are_what_their_maps_show():
    across = series("finding-an-account", "across")
    assert across[1] < across[2] <= across[5] and across[8] == 0
    asked = series("finding-an-account", "asked")
    assert asked[3] != asked[1] == asked[7]
    assert series("one-more-cluster", "in_last")[2] < len(ACCOUNTS) / 4
    heat = [any(each["isHot"] for each in scene["clusters"]) for scene in scenes_of("hot-shard")]
    assert heat == [False, True, False, True, True, True]
    moved = series("one-more-cluster", "moved")
    assert [moved[beat] / len(ACCOUNTS) for beat in (2, 6, 9, 10)] == [3 / 4, 1 / 4, 0, 1 / 4]
    assert {each["load"] for each in scenes_of("one-more-cluster")[10]["clusters"]} == {6}
    refused, retried = (scene["lookup"] for scene in scenes_of("old-copy")[4:6])
    assert refused["hint"] == retried["cluster"] and retried["hint"] is None
    assert [series("split-a-range", figure)[2:] for figure in ("busiest", "across", "asked")] == [
        [16, 8, 8],
        [4, 8, 8],
        [3, None, 4],
    ]
    *_, refused, retried, late = scenes_of("no-directory")
    assert [refused["lookup"][key] for key in ("cluster", "hint")] == [2, retried["lookup"]["cluster"]]
    assert late["late"] == {"account": 6, "cluster": 1, "epoch": 1, "is_taken": False}


@pytest.mark.parametrize(
    ("traffic", "reason"),
    [("neighbours", "so cluster 4 stays empty"), ("groups", "cluster 4 empty"), ("shop", "others empty")],
)
def test_the_planner_says_why_it_leaves_an_added_cluster_empty(traffic, reason):
    beat = play(Request(map=traffic, moves=("place directory", "add", "learn"))).beats[-1]
    assert beat.scene["figures"]["in_last"] == 0 and reason in beat.caption


def test_a_split_lasts_until_the_ranges_are_cut_anew():
    state = SmallMap("newest")
    for move in ("split 11 4", "traffic shop", "split 8 1", "ask 8"):
        state.make(move)
    assert list(state.owners.values()) == [1, 1, 1, 1, 2, 2, 2, 1, 3, 3, 4, 4]
    assert state.lookup == (8, 1, None)
    state.make("remove")
    assert state.owners == SmallMap("newest").owners


@pytest.mark.parametrize("seed", range(20))
def test_the_clients_hints_are_those_of_the_banks_shard_map(seed):
    rng, state = random.Random(seed), SmallMap("groups")
    nodes, client = (ShardMap(generate(accounts=len(ACCOUNTS))) for _ in range(2))
    state.make("place hash")
    state.make("place hints")
    claims = []
    for _ in range(40):
        account, cluster = rng.randint(3, 6), rng.randint(1, 3)
        verb = rng.choice(["move", "move", "late", "ask"])
        if verb == "move" and cluster != nodes.owner(account):
            claims.append((account, cluster, nodes.epoch(account) + 1))
            nodes.update(*claims[-1])
            state.make(f"move {account} {cluster}")
        elif verb == "late" and claims:
            account, cluster, epoch = rng.choice(claims)
            state.make(f"late {account} {epoch}")
            assert state.late == (account, cluster, epoch, client.update(account, cluster, epoch))
        else:
            state.make(f"ask {account}")
            assert state.copy == {each: client.owner(each) for each in ACCOUNTS}
            if state.lookup.hint:
                client.update_all(nodes.hints(ACCOUNTS))
                assert state.lookup.hint == client.owner(account)
        assert state.owners == {each: nodes.owner(each) for each in ACCOUNTS}


@pytest.mark.parametrize("seed", range(20))
def test_hints_lead_a_client_to_the_owner_however_old_its_copy(seed):
    rng, state = random.Random(seed), SmallMap("groups")
    state.make("place directory")
    for _ in range(40):
        account = rng.randint(1, 3)
        resize = "add" if state.clusters == 3 else "remove"
        state.make(
            rng.choice([*4 * [f"move {account} {rng.randint(1, state.clusters)}"], f"ask {account}", resize])
        )
    for _ in range(state.clusters):
        state.make("ask 1")
    assert state.lookup == (1, state.owners[1], None)


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"map": "fog"}, "no traffic “fog”"),
        ({"rule": "promise"}, "neither rules nor variants"),
        ({"moves": ["place nowhere"]}, "no placement “nowhere”"),
        ({"moves": ["move 1 2"]}, "need a directory"),
        ({"moves": ["place directory", "move 13 1"]}, "no account “13”"),
        ({"moves": ["place directory", "move 1 4"]}, "no cluster “4”"),
        ({"moves": ["add", "add"]}, "3 or 4 clusters"),
        ({"moves": ["split 9 4"]}, "begins at account 9"),
        ({"moves": ["split 10 3"]}, "to another"),
        ({"moves": ["split 10 5"]}, "no cluster “5”"),
        ({"moves": ["place hash", "split 10 4"]}, "Only a range"),
        ({"moves": ["late 1 1"]}, "no hint about account 1"),
        ({"moves": ["place hints", "move 1 2", "late 1 2"]}, "no epoch “2”"),
        ({"moves": ["kill 1"]}, "no move of this map"),
        ({"goal": ["A commits"]}, "is no condition"),
    ],
)
def test_a_refusal_names_its_cause(fields, cause):
    assert cause in play(msgspec.convert({"map": "shop"} | fields, Request)).refused


def test_an_answer_is_marked_on_the_exercises_own_map():
    start = "#exercise=cool-it&moves=place+directory"
    links = [f"{start},move+9+1,move+11+2", f"{start},move+9+1", f"{start},learn", f"{start}&map=groups"]
    marks = marks_of(*links, exercise=built_in()["cool-it"])
    assert [each.solved for each in marks] == [True, False, False, False]
    assert (
        "map=newest" in marks[0].link
        and "does not allow" in marks[2].reason
        and "map=groups" in marks[3].reason
    )
