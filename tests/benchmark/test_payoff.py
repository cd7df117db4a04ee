"""Whether a placement pays, from results whose times are chosen so that the answer is known."""

import pytest

from consensus.benchmark.epochs.payoff import IN_BULKS, comparisons


def result(name, sent_s, move_s=(0, 0, 0), plan_s=0, aborted=0, **parameters):
    placement, _, newcomers = name.partition(", ")
    usual = {
        "bulk": 0,
        "clients": 50,
        "cluster_delay_ms": 0.0,
        "dry_run": False,
        "replay": "a.csv",
        "seed": 1,
    }
    newcomers = newcomers or ("beside" if name == "ours" else "anywhere")
    return {
        "parameters": usual | {"placement": placement, "newcomers": newcomers} | parameters,
        "epochs": [
            {"transfers": 1_000, "duration_s": sent, "move_s": moved}
            for sent, moved in zip(sent_s, move_s, strict=True)
        ],
        "summary": {"move_s": sum(move_s), "plan_s": plan_s, "moves": 100 * sum(move_s)},
        "aborted": {"lock_timeout": aborted},
    }


HASHED = result("hash", (4, 4, 4))


@pytest.mark.parametrize(
    ("sent_s", "move_s", "outcome"),
    [
        ((4, 2, 2), (0, 1, 0), "after about 1,500 "),
        ((3, 3, 0), (0, 0, 3), "after about 2,200 "),  # its early lead does not last
        ((2, 2, 2), (0, 1, 1), "from the start"),
        ((4, 2, 2), (0, 2, 1.9), "no clear difference"),
        ((4, 2, 2), (0, 3, 3), "did not pay"),
    ],
)
def test_the_verdict_counts_the_moves_and_names_the_last_crossing(sent_s, move_s, outcome):
    [found] = comparisons([HASHED, result("ours", sent_s, move_s)])
    assert outcome in found.verdict and f"{sum(sent_s) + sum(move_s):.2f} s" in found.verdict


def test_a_curve_is_the_median_of_its_rounds_and_rises_during_moves():
    rounds = [result("ours", (first, 2, 2), (0, 1, 0), seed=first) for first in (90, 3, 4)]
    ours, _ = comparisons([HASHED, *rounds])[0].curves
    assert (ours.transfers, ours.seconds) == ([0, 1_000, 1_000, 2_000, 2_000, 3_000], [0, 4, 5, 7, 7, 9])


def test_notes_tell_of_planning_newcomers_and_failures():
    ours, beside = (
        result("ours", (2, 2, 2), (0, 1, 1), plan_s=9),
        result("hash, beside", (2, 2, 3), aborted=7),
    )
    planning, newcomers, failures = comparisons([HASHED, beside, ours])[0].notes
    assert "9.00 s" in planning and "4.00 s saved" in planning
    assert "saved 5.00 s" in newcomers and "lost 1.00 s" in newcomers
    assert "7 of 3,000" in failures


def test_moves_get_no_credit_for_what_newcomers_gain():
    [found] = comparisons([HASHED, result("hash, beside", (1, 1, 1)), result("ours", (2, 2, 2))])
    assert '"hash, beside" took only 3.00 s' in found.verdict and "no account moved" in found.notes[1]


def test_a_file_that_was_read_differently_is_another_load():
    ours = result("ours", (2, 2, 2))
    ours["epochs"][0]["transfers"] += 1
    assert not comparisons([HASHED, ours])


def test_only_runs_of_the_same_load_are_compared():
    loads = ({}, {"bulk": 500}, {"dry_run": True})
    results = [result(name, (1, 1, 1), **load) for load in loads for name in ("ours", "hash")]
    singles, bulks = comparisons([*results, result("metis", (1, 1, 1), replay="b.csv"), {"parameters": {}}])
    assert [curve.name for curve in singles.curves] == ["ours", "hash"]
    assert IN_BULKS in bulks.notes and IN_BULKS not in singles.notes
