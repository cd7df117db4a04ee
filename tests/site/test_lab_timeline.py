"""What the page of a lab run shows: its faults on a time line, and its checks."""

from types import SimpleNamespace as Run

import pytest

from bankweb.lab.timeline import FAMILIES, layout_of_schedule, layout_of_verify_run
from consensus.protocol.faults import BY_NAME
from consensus.simulation.run import config_of, report, run_seed
from consensus.simulation.schedule import KINDS, Fault
from consensus.verification.nemesis.faults import ALL_KINDS


def lanes_of(layout):
    return {name: bars for _, lanes in layout["groups"] for name, bars in lanes}


def test_network_and_site_faults_get_their_own_lanes() -> None:
    events = [
        (1, "kill", 4, "begin"), (2, "network", 0, "begin"), (3, "site", 0, "begin"),
        (3.5, "database", 0, "begin"), (4, "network", 0, "end"), (5, "database", 0, "end"),
        (6, "site", 0, "end"),
    ]  # fmt: skip
    faults = [dict(zip(("at_s", "kind", "node", "phase"), event, strict=True)) for event in events]
    layout = layout_of_verify_run(faults, 10.0)
    assert layout["bars"] == [
        ("kill", "n4", 1, 10), ("network", "net", 2, 4), ("site", "site", 3, 6), ("database", "site", 3.5, 5)
    ]  # fmt: skip
    assert [(bar["x"], bar["width"]) for bar in lanes_of(layout)["n4"]] == [(10, 90)]
    assert [number for number, _ in layout["groups"]] == [1, 2, 3, 0]


def test_each_kind_of_fault_has_the_look_of_its_family() -> None:
    for kind in {*ALL_KINDS, *KINDS}:
        ([bar],) = lanes_of(layout_of_schedule([{"at_us": 0, "kind": kind, "node": 1}])).values()
        (family,) = (family for family in FAMILIES if BY_NAME[kind].target_kind in family.hits)
        assert bar["look"] == family.look


def test_overlapping_faults_are_one_bar_of_the_gravest_and_labels_cover_nothing() -> None:
    faults = ((0, "crash"), (9, "crash"), (500_000, "cut"), (1_950_000, "crash"), (3_000_000, "crash"))
    schedule = [{"at_us": at_us, "kind": kind, "node": 1, "for_us": 1_000_000} for at_us, kind in faults]
    layout = layout_of_schedule([*schedule, {"at_us": 1_900_000, "kind": "cut", "node": 1}])
    assert [(bar["x"], bar["width"], bar["label"]) for bar in lanes_of(layout)["n1"]] == [
        (0, 25, "2 faults"), (25, 12.5, "link cut"), (47.5, 0.5, ""), (48.75, 25, "crash"), (75, 25, "crash")
    ]  # fmt: skip
    assert lanes_of(layout)["n1"][0]["kind"] == "crash, cut"
    assert layout["ticks"][::4] == [(0, "0"), (50, "2"), (100, "4")]


@pytest.mark.usefixtures("site")
async def test_simulation_shows_only_the_faults_that_happened() -> None:
    from bankweb.lab.findings import fault_count, fault_layout

    # The second finds its node down already, and the third comes after the run.
    schedule = [Fault(at_us, "crash", 2, for_us=10**9) for at_us in (1_000, 2_000, 10**10)]
    run = Run(kind="simulation", result=report([run_seed(7, 300, schedule)]))
    (bar,) = fault_layout(run)["bars"]
    assert (bar.lane, bar.begin, fault_count(run)) == ("n2", 0.001, 1)
    assert bar.end < 100, "the simulation ends all faults before it checks that the bank recovers"


@pytest.mark.usefixtures("site")
async def test_simulation_shows_that_nothing_commits_while_every_node_is_down() -> None:
    from bankweb.lab.findings import fault_layout

    nodes = config_of(7).topology.nodes
    schedule = [Fault(300_000, "crash", node, for_us=1_000_000) for node in nodes]
    layout = fault_layout(Run(kind="simulation", result=report([run_seed(7, 3_000, schedule)])))
    (down,) = lanes_of(layout)["n1"]
    assert layout["commit_count"] == sum(count for *_, count in layout["commits"])
    starts = [x for x, *_ in layout["commits"]]
    assert min(starts) < down["x"] < down["x"] + down["width"] < max(starts)
    assert not [x for x in starts if down["x"] + down["width"] / 4 < x < down["x"] + down["width"] * 3 / 4]


@pytest.mark.usefixtures("site")
@pytest.mark.parametrize(
    ("changes", "violated"),
    [
        ({}, []),
        ({"anomalies": [{"kind": "lost_write"}]}, [0]),
        ({"conserved": False}, [1]),
        ({"anomalies": [{"kind": "paid_twice"}], "rest": {"paid_twice": 1}}, [2]),
        ({"rest": {"unfinished": ["a key"]}}, [2]),
        ({"available": False}, [3]),
    ],
)
async def test_each_way_to_fail_a_verification_turns_its_check_red(changes, violated) -> None:
    from bankweb.lab.findings import findings

    result = {
        "operations": 9, "acknowledged_lost": 0, "anomalies": [], "conserved": True, "available": True,
        "unavailable_ms_max": 3.0,
    }  # fmt: skip
    found = findings(Run(kind="verify", result=result | changes))
    assert [index for index, finding in enumerate(found) if not finding.holds] == violated


def test_each_fault_is_marked_where_it_begins_and_a_long_stall_in_its_middle() -> None:
    faults = ((0, 1, "crash"), (500_000, 1, "cut"), (1_000_000, 2, "crash"), (3_000_000, 4, "crash"))
    schedule = [{"at_us": at_us, "kind": kind, "node": n, "for_us": 1_000_000} for at_us, n, kind in faults]
    layout = layout_of_schedule(schedule, [(1, 2, 3), (4, 5, 6)], commits=([1, 0, 0, 2], 4.0))
    assert layout["strikes"] == [
        ("down", 0, "n1: crash"),
        ("link", 12.5, "n1: link cut"),
        ("down", 25, "n2: crash"),
        ("down", 75, "n4: crash"),
    ]
    assert layout["stall"] == 50
    assert layout_of_schedule(schedule, commits=([1, 0, 1, 2], 4.0))["stall"] is None


@pytest.mark.usefixtures("site")
async def test_backups_and_restores_are_neither_drawn_nor_counted_as_faults() -> None:
    from bankweb.lab.findings import fault_count, fault_layout

    faults = [
        {"at_s": at_s + (phase == "end"), "kind": kind, "node": 1, "phase": phase}
        for at_s, kind in ((0, "backup"), (1, "kill"), (2, "backup"), (9, "restore"))
        for phase in ("begin", "end")
    ]
    run = Run(kind="verify", result=None, progress={"faults": faults, "seconds": 10})
    layout = fault_layout(run)
    assert (layout["bars"], layout["besides"]) == ([("kill", "n1", 1, 2)], {"backup": 2, "restore": 1})
    assert fault_count(run) == 1
    run.result = {"faults_injected": {"kill": 1, "backup": 2, "restore": 1}}
    assert fault_count(run) == 1
