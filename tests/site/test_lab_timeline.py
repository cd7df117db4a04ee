"""The layout of the timeline that shows the faults of a lab run as bars."""

from __future__ import annotations

from bankweb.lab.timeline import FAMILIES, layout_of_schedule, layout_of_verify_run
from consensus.protocol.faults import BY_NAME
from consensus.simulation.schedule import KINDS
from consensus.verification.nemesis.faults import ALL_KINDS


def fault_event(at_s: float, kind: str, node: int, phase: str) -> dict[str, object]:
    """The beginning or the end of a fault. ``node`` is 0 if the fault does not target a node."""
    return {"at_s": at_s, "kind": kind, "node": node, "phase": phase}


def test_network_and_site_faults_get_their_own_rows() -> None:
    fault_events = [
        fault_event(1, "kill", 4, "begin"),
        fault_event(2, "network", 0, "begin"),
        fault_event(3, "site", 0, "begin"),
        fault_event(4, "network", 0, "end"),
        fault_event(6, "site", 0, "end"),
    ]
    bars = {bar["kind"]: bar for bar in layout_of_verify_run(fault_events, 9.0)["bars"]}
    assert {kind: bar["row"] for kind, bar in bars.items()} == {
        "kill": "n4",
        "network": "net",
        "site": "site",
    }
    # The kill has no end event, so its bar lasts until the run ends at 9 s.
    assert [bars[kind]["span_s"] for kind in ("kill", "network", "site")] == [8, 2, 3]


def test_each_fault_kind_has_the_unique_shape_and_colour_of_its_family() -> None:
    for kind in {*ALL_KINDS, *KINDS}:
        (bar,) = layout_of_schedule([{"at_us": 0, "kind": kind, "node": 1}])["bars"]
        (family,) = (family for family in FAMILIES if BY_NAME[kind].target_kind in family.hits)
        assert (bar["shape"], bar["hue"]) == (family.shape, family.hue)
    assert (
        len({family.shape for family in FAMILIES})
        == len({family.hue for family in FAMILIES})
        == len(FAMILIES)
    )


def test_each_kind_has_a_row_and_overlapping_faults_are_stacked() -> None:
    schedule = [
        {"at_us": 0, "kind": "crash", "node": 1, "for_us": 2_000_000},
        {"at_us": 1_000_000, "kind": "crash", "node": 4, "for_us": 1_000_000},
        {"at_us": 2_500_000, "kind": "crash", "node": 1, "for_us": 500_000},
        {"at_us": 1_000_000, "kind": "cut", "node": 2, "for_us": 3_000_000},
    ]
    layout = layout_of_schedule(schedule)
    assert [row["name"] for row in layout["rows"]] == ["crash", "cut"]
    crash_ys = [bar["y"] for bar in layout["bars"] if bar["kind"] == "crash"]
    assert crash_ys[0] == crash_ys[2] < crash_ys[1] < layout["rows"][1]["y"]
    assert [tick["text"] for tick in layout["ticks"]] == [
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
    assert layout["ticks"][-1]["x"] <= layout["width"]
