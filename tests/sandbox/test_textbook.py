"""Cases that courses on Paxos and two-phase commit teach, each as a link to the bank's sandbox.

A case names the facts that the beat of its link must tell, and how it ends. All sentences are checked.
"""

from typing import NamedTuple
from urllib.parse import parse_qsl

import pytest

from consensus.sandbox.boards.rules import SOLUTIONS, switched_off
from consensus.sandbox.play import Request, Run
from consensus.sandbox.words import value_words
from tests.sandbox.truth import witnessed


class Case(NamedTuple):
    link: str
    told: str
    """Facts, each as its kind, nodes, clusters, values, slots and requests, or the first of these."""
    end: str


def link(bank, moves, at, rule=""):
    return f"#{f'rule={rule}' if rule else f'bank={bank}'}&moves={moves}&at={at}".replace(" ", "+")


def solved(rule, opening, at):
    return link("", ",".join([opening, *SOLUTIONS[rule]]), at, rule)


PAY = "pay 1 1-2 5"
ACROSS = "pay 1 1-6 5"
N5_ASKS_THREE = "stand 5,drop 5-1 Prepare,drop 5-2 Prepare"
SCATTERED = (
    f"isolate 1,{PAY},stand 2,2,isolate 2,connect 1,stand 3,drop 3-5 Prepare,2,cut 3-5,cut 1-3,1,"
    "kill 3,kill 4,connect 2,stand 5"
)
TWO_REPORTS = (
    "stand 2,5,isolate 2,pay 2 1-2 5,stand 1,2,restart 2,isolate 1,restart 1,connect 1,connect 2,stand 3"
)
GAP = f"{PAY},drop 1-2 Accept,drop 1-3 Accept,pay 1 1-2 3,drop 1-3 Accept 2,1,deliver 2-1 Accepted,kill 1"
DEPOSED = "isolate 1,stand 2,4,pay 2 1-2 5,2,read 1 1"
TOLD_ONE = "pay 1 1-6.11 4,3,drop 1-3 TxDecision,kill 1"

CASES = {
    "chosen before the leader hears": Case(link("1x3", PAY, 2), "chosen c1 A 2", "A commits"),
    "chosen without the leader's own acceptance": Case(
        link("1x3", f"stall 1,{PAY},1,unstall 1", 3), "accepts n2 n3; chosen c1 A 2", "A commits"
    ),
    "a chosen value outlives its proposer": Case(
        link("1x3", f"{PAY},drop 1-2 Accept,2,kill 1,stand 2", 8), "proposes_again n2 A 2", "A commits"
    ),
    "a chosen value is found by a new proposer": Case(
        link("1x5", f"{PAY},drop 1-4 Accept,drop 1-5 Accept,1,kill 1,stand 5,drop 5-2 Prepare", 8),
        "reports n3 A 2; reports_nothing n4",
        "A commits",
    ),
    "a value that is not chosen, but reported, is proposed again": Case(
        link("1x5", f"{PAY},hold 1-2 Accept,drop 1-4 Accept,drop 1-5 Accept,1,{N5_ASKS_THREE}", 10),
        "reports n3 A 2; reports_nothing n4",
        "A commits",
    ),
    "a value that nobody reports loses its slot": Case(
        link(
            "1x5",
            f"{PAY},hold 1-2 Accept,hold 1-3 Accept,drop 1-4 Accept,drop 1-5 Accept,{N5_ASKS_THREE}",
            11,
        ),
        "replaces n1 n5’s NEW-VIEW 2; chosen c1 n5’s NEW-VIEW 2",
        "A commits",
    ),
    "a majority in different ballots chooses nothing": Case(
        link("1x5", SCATTERED, 14), "scattered c1 A 2", "A commits"
    ),
    "and another value can still win that slot": Case(
        link("1x5", SCATTERED, 20), "reports n1 A 2; highest_wins n5 n2’s NEW-VIEW 2", "A commits"
    ),
    "of two reports, the highest ballot wins": Case(
        link("1x5", TWO_REPORTS, 19),
        "reports n1 n1’s NEW-VIEW 3; reports n2 A 3; highest_wins n3 n1’s NEW-VIEW 3",
        "A commits",
    ),
    "with the lowest ballot, two values are chosen": Case(
        link(
            "", ",".join([PAY, *SOLUTIONS["highest-ballot"][:-1], "deliver 3-1 Accept"]), 10, "highest-ballot"
        ),
        "chosen_twice c1 A 2",
        "broken",
    ),
    "with a forgotten promise, two values are chosen": Case(
        link(
            "",
            f"{PAY},hold 1-2 Accept,drop 1-3 Accept,stand 3,drop 3-1 Prepare,deliver 3-2 Prepare crash,"
            "deliver 1-2 Accept,deliver 2-3 Promise,deliver 3-2 Accept",
            9,
            "promise-on-disk",
        ),
        "chosen_twice c1 n3’s NEW-VIEW 2",
        "broken",
    ),
    "an acceptor that breaks its promise lets a second value through": Case(
        solved("promise", PAY, 5), "breaks_promise n3; chosen c1 A 2", "broken"
    ),
    "a promise on disk outlasts a restart": Case(
        link(
            "1x3",
            f"{PAY},hold 1-2 Accept,drop 1-3 Accept,stand 3,drop 3-1 Prepare,1,restart 2,deliver 1-2 Accept",
            8,
        ),
        "refuses n2",
        "A commits",
    ),
    "a node that has lost its disk must not vote": Case(
        link("1x3", f"{PAY},drop 1-3 Accept,2,wipe 2,kill 1,restart 2", 9), "too_few_voters c1", "A commits"
    ),
    "duelling proposers are refused in turn": Case(
        link("1x3", "cut 2-3,stand 2,1,stand 3,4,deliver 1-2 Nack,stand 2,deliver 2-1 Prepare 2", 12),
        "refuses n1",
        "at rest",
    ),
    "half is no majority": Case(
        link("1x4", f"cut 1-3,cut 1-4,cut 2-3,cut 2-4,{PAY}", 11), "split c1; unanswered A", "blocked"
    ),
    "a slot is chosen behind a gap": Case(link("1x3", GAP, 6), "chosen c1 B 3; gap c1 2", "A and B commit"),
    "it cannot be applied yet": Case(link("1x3", GAP, 7), "cannot_apply n1 B 3", "A and B commit"),
    "a no-op fills the gap": Case(
        link("1x3", GAP, 13), "fills_gap n3 2; proposes_again n3 B 3", "A and B commit"
    ),
    "a deposed leader does not answer a read": Case(link("1x3", DEPOSED, 15), "answers n2 B", "A commits"),
    "without asking, it answers a stale balance": Case(
        link("", DEPOSED, 10, "read-confirmed"), "stale_read n1 B", "broken"
    ),
    "a follower asks the leader before it answers": Case(
        link("1x3", "read 2 1", 1), "asks_index n2", "at rest"
    ),
    "a missing vote lets the coordinator abort": Case(
        link("2x1", f"{ACROSS},kill 2", 4), "aborts n1 c1 A; undoes c1 A", "A aborts"
    ),
    "a participant blocks until the coordinator is back": Case(
        link("2x1", f"{ACROSS},2,drop 1-2 TxDecision,kill 1,2,restart 1", 7), "stays_locked c2 A", "A commits"
    ),
    "a participant that gives up after its yes loses money": Case(
        solved("decision-is-awaited", ACROSS, 4), "has_aborted c2 A; money_lost A", "broken"
    ),
    "two participants vote differently": Case(
        link("3x1", "pay 2 6-7 8,pay 1 1.6-11 5,deliver 1-3 TxPrepare", 4),
        "votes_no n2 c2 B",
        "A commits, B aborts",
    ),
    "the participant that is not told stays in doubt": Case(
        link("3x1", TOLD_ONE, 9), "stays_locked c3 A", "blocked"
    ),
    "it commits once the coordinator is back": Case(
        link("3x1", f"{TOLD_ONE},3,restart 1", 11), "commits_part n3 c3 A", "A commits"
    ),
    "a participant's new leader keeps the lock, and commits": Case(
        link("2x3", f"{ACROSS},5,kill 4", 21), "commits_part n5 c2 A", "A commits"
    ),
    "a copy is not an owner": Case(link("2x1", "move 1 2,1,pay 2 1-6 3", 3), "wrong_owner n2 A", "A commits"),
    "an outcome moves with its account": Case(
        link("2x1", f"{PAY},move 1 2,3,retry 2", 6), "remembers n2 A", "A commits"
    ),
}


def brief(fact):
    values = [value_words(*fact.values)] if fact.values else []
    nodes, clusters = [f"n{node}" for node in fact.nodes], [f"c{cluster}" for cluster in fact.clusters]
    return " ".join([fact.kind, *nodes, *clusters, *values, *map(str, fact.slots), *fact.txs])


@pytest.mark.parametrize("case", CASES.values(), ids=CASES)
def test_the_link_shows_the_right_answer(case):
    fields = {"bank": "2x1" if ACROSS.replace(" ", "+") in case.link else "1x3", "rule": ""}
    fields |= parse_qsl(case.link.removeprefix("#"))
    with switched_off(fields["rule"]):
        run = Run(Request(fields["bank"], tuple(fields["moves"].split(",")), fields["rule"]))
        beats = [(beat, [f"{brief(fact)} " for fact in run.facts]) for beat in witnessed(run)]
    _, told = beats[int(fields["at"])]
    for wanted in case.told.split("; "):
        assert any(each.startswith(f"{wanted} ") for each in told), told
    assert beats[-1][0].end == case.end
