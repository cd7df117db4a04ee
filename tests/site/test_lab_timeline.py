"""Where faults lie in their picture."""

from __future__ import annotations

from bankweb.lab.timeline import FAMILIES, layout_of_schedule, layout_of_verify_run
from consensus.protocol.faults import BY_NAME
from consensus.simulation.schedule import KINDS
from consensus.verification.nemesis.faults import ALL_KINDS


def fault(at_s: float, kind: str, node: int, phase: str) -> dict[str, object]:
    return {"at_s": at_s, "kind": kind, "node": node, "phase": phase}


def test_faults_at_no_node_have_rows_of_their_own() -> None:
    told = [
        fault(1, "kill", 4, "begin"),
        fault(2, "network", 0, "begin"),
        fault(3, "site", 0, "begin"),
        fault(4, "network", 0, "end"),
        fault(6, "site", 0, "end"),
    ]
    bars = {bar["kind"]: bar for bar in layout_of_verify_run(told, 9.0)["bars"]}
    assert {kind: bar["row"] for kind, bar in bars.items()} == {
        "kill": "n4",
        "network": "net",
        "site": "site",
    }
    assert [bars[kind]["span_s"] for kind in ("kill", "network", "site")] == [8, 2, 3]


def test_every_kind_has_a_shape_and_a_colour_that_no_other_sort_has() -> None:
    for kind in {*ALL_KINDS, *KINDS}:
        (bar,) = layout_of_schedule([{"at_us": 0, "kind": kind, "node": 1}])["bars"]
        (family,) = (family for family in FAMILIES if BY_NAME[kind].target_kind in family.hits)
        assert (bar["shape"], bar["hue"]) == (family.shape, family.hue)
    assert (
        len({family.shape for family in FAMILIES})
        == len({family.hue for family in FAMILIES})
        == len(FAMILIES)
    )


def test_kinds_have_rows_and_faults_at_the_same_time_lie_below_each_other() -> None:
    schedule = [
        {"at_us": 0, "kind": "crash", "node": 1, "for_us": 2_000_000},
        {"at_us": 1_000_000, "kind": "crash", "node": 4, "for_us": 1_000_000},
        {"at_us": 2_500_000, "kind": "crash", "node": 1, "for_us": 500_000},
        {"at_us": 1_000_000, "kind": "cut", "node": 2, "for_us": 3_000_000},
    ]
    picture = layout_of_schedule(schedule)
    assert [row["name"] for row in picture["rows"]] == ["crash", "cut"]
    crashes = [bar["y"] for bar in picture["bars"] if bar["kind"] == "crash"]
    assert crashes[0] == crashes[2] < crashes[1] < picture["rows"][1]["y"]
    assert [tick["text"] for tick in picture["ticks"]] == [
        "0",
        "0.5",
        "1",
        "1.5",
        "2",
        "2.5",
        "3",
        "3.5",
        "4",
    ]
    assert picture["ticks"][-1]["x"] <= picture["width"]
