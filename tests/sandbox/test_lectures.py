"""Questions of public exams and lectures, each as a link that shows its answer.

Left out are changes of membership, durations, a no voter that aborts unasked, and a choice of presumed abort.
"""

from urllib.parse import parse_qsl

import pytest

from consensus.sandbox.boards.rules import switched_off
from consensus.sandbox.one_value.play import steps
from consensus.sandbox.play import Request, Run, play
from tests.sandbox.test_sandbox import cards_of
from tests.sandbox.test_textbook import brief
from tests.sandbox.test_variants import disks_of
from tests.sandbox.truth import witnessed

PAY = "#bank=3x1&moves=pay+1+1-6.11+2"
COMMITTED = ["prepare commit end", "prepare commit", "prepare commit"]
ABORTED = ["prepare abort end", "prepare abort", "prepare abort"]

# The link, facts that it tells in this order, and the values that are chosen or decided in the end.
OF_ONE_VALUE = {
    "NYU 2014, 4: to accept is not yet to decide": (
        "#one=3&rule=decide-chosen&moves=prepare+1+X+2.3,prepare+2+Y+3,accept+2+3",
        "decides n1 X; ignored n3; chosen Y; differs n1 X", "XY"),
    "UCSC CSE 138: a proposer that was too low comes back, and finds a value": (
        "#one=3p2&moves=prepare+5+X+1.2,prepare+4+Y+1.2,accept+5+1.2,prepare+4+Y+2.3,accept+4+2.3",
        "refuses n1 n2; chosen X; reports n2 X; bound n4 X; chosen again X", "X"),
    "Stanford 6: one ballot for two values": (
        ("#one=3p2&rule=fresh-ballot&moves=prepare+4+X+1.2,accept+4+1,restart+4,prepare+4+Y+2.3,accept+4+2.3,"
        "prepare+5+Z+1.2,accept+5+1.2"),
        "forgets round n4; reuses n4; chosen Y; tie n5 X; chosen too X", "XY"),
    "Stanford 7: an Accept raises the promise of a node that has missed the Prepare": (
        "#one=5&moves=prepare+1+Y+2.3,prepare+5+X+3.4,accept+5+2.3,accept+1+2",
        "accepts n2 n3 X; chosen X; refuses n2", "X"),
    "Stanford 7: or else an older Accept replaces the chosen value": (
        ("#one=5&rule=accept-promises&moves=prepare+1+Y+2.3,prepare+5+X+3.4,accept+5+2.3,accept+1+2,"
        "prepare+4+Z+1.2,accept+4+1.2"),
        "stays low n2; chosen X; accepts n2 Y; chosen too Y", "XY"),
}  # fmt: skip
# The link, facts that it tells in this order, and the records on each disk in the end.
OF_TWO_PHASE_COMMIT = {
    "Berkeley 1: four writes and four messages follow each other": (
        "#bank=4x1&moves=pay+1+1-6.11.16+2",
        ("asks_too n1 c2 c3 c4; logs n4 A’s prepare record; votes_yes n4; logs n1 A’s commit record; "
        "informs n1 c2 c3 c4; logs n4 A’s commit record; acknowledges n4; ends c1 A"),
        [*COMMITTED, "prepare commit"]),
    "Berkeley 2: a participant restarts after its yes": (
        f"{PAY},1,kill+2,2,restart+2",
        "finds_doubt n2; in_doubt n2; logs n2 A’s commit record; acknowledges n2", COMMITTED),
    "Berkeley 3: it restarts after another's no": (
        "#bank=1:1:1-10_2:2:6-10_3:3:11-1&moves=pay+1+1.11-6+3,2,kill+2,kill+3,1,restart+3,restart+2",
        "votes_yes n2; cannot_prepare n3; votes_no n3; finds_doubt n2; in_doubt n2; aborts_part n2", ABORTED),
    "Berkeley 4: the coordinator restarts without a decision": (
        f"{PAY},kill+1,2,restart+1,drop+1-2+TxDecision,wait+2&variant=abort-on-restart",
        "aborts_on_restart n1; in_doubt n2; tells n1 c2; aborts_part n2", ABORTED),
    "Berkeley 4: the bank asks again instead, and says so": (
        f"{PAY},kill+1,9,restart+1", "stays_locked c2 c3 A; takes_up n1 c2 c3; could_abort n1", COMMITTED),
    "Helsinki 2003, 3.3: another participant has the decision": (
        f"{PAY},3,drop+1-3+TxDecision,kill+1&variant=cooperative",
        "asks_peers n3 c2; passes_on n2 c3; commits_part n3", ["prepare commit"] * 3),
    "Helsinki 2003, 3.3: the bank blocks instead, and says so": (
        f"{PAY},3,drop+1-3+TxDecision,kill+1",
        "stays_locked c3; peer_knows c2", ["prepare commit", "prepare commit", "prepare"]),
    "Helsinki 2003, 3.3: asking does not help if all are in doubt": (
        f"{PAY},2,kill+1&variant=cooperative",
        "does_not_know n3; does_not_know n2; stays_locked c2 c3; no_peer_knows", ["prepare"] * 3),
    "Tanenbaum's table for a participant in doubt: the peer has not voted, so both abort": (
        "#bank=3x1&moves=pay+1+1-6.11+4,drop+1-3+TxPrepare,1,kill+1&variant=cooperative",
        "asks_peers n2 c3; may_abort n3; logs n3 A’s abort record; passes_on n3 c2; aborts_part n2; no_doubt",
        ["prepare", "prepare abort", "abort"]),
    "Tanenbaum's table: the peer has voted no, so both abort": (
        "#bank=1:1:1-10_2:2:6-2_3:3:11-10&moves=pay+1+1.6-11+5,2,kill+1&variant=cooperative",
        "votes_no n2; asks_peers n3 c2; may_abort n2; passes_on n2 c3; aborts_part n3; no_doubt",
        ["prepare", "prepare abort", "prepare abort"]),
    "Tanenbaum's table: ask-peers blocks instead, and says so": (
        "#bank=3x1&moves=pay+1+1-6.11+4,drop+1-3+TxPrepare,1,kill+1&variant=ask-peers",
        "does_not_know n3; stays_locked c2; peer_could_abort c3", ["prepare", "prepare", ""]),
}  # fmt: skip


def request_of(link, **more):
    fields = dict(parse_qsl(link.removeprefix("#")))
    return Request(**fields | {"moves": tuple(fields["moves"].split(","))} | more)


def assert_in_order(wanted, told):
    rest = iter(told)
    for fact in wanted.split("; "):
        assert any(f"{each} ".startswith(f"{fact} ") for each in rest), (fact, told)


def played(link):
    request, told = request_of(link), []
    with switched_off(request.rule):
        run = Run(request)
        for beat in witnessed(run):  # noqa: B007
            told += map(brief, run.facts)
    return told, beat


@pytest.mark.parametrize(("link", "wanted", "values"), OF_ONE_VALUE.values(), ids=OF_ONE_VALUE)
def test_one_value(link, wanted, values):
    request = request_of(link, ahead=0)
    facts = [fact for step in steps(request.one, request.moves, request.rule) for fact in step.facts]
    assert_in_order(wanted, [" ".join([f.kind, *(f"n{node}" for node in f.nodes), f.value]) for f in facts])
    last = play(request).beats[-1]
    assert {*last.scene["chosen"], *(node["decided"] for node in last.scene["nodes"])} - {""} == set(values)
    assert (last.end == "broken") == bool(request.rule)
    assert play(request_of(link, rule="")).beats[-1].end != "broken"


@pytest.mark.parametrize(("link", "wanted", "disks"), OF_TWO_PHASE_COMMIT.values(), ids=OF_TWO_PHASE_COMMIT)
def test_two_phase_commit(link, wanted, disks):
    told, last = played(link)
    assert_in_order(wanted, told)
    assert disks_of(last) == disks


def test_cmu_a_silent_participant_aborts_all_and_a_restarted_one_is_told():
    link = "#bank=4x1&moves=pay+1+1-6.11.16+2,drop+1-2+TxPrepare,cut+1-3,4,kill+2,2,restart+2"
    told, _ = played(link)
    assert_in_order(
        "asks_again n1; votes_yes n2; aborts n1; informs n1 c2 c3 c4; dies n2; finds_doubt n2; arrives n1; "
        "aborts_part n2",
        told,
    )
    beat = play(request_of(link)).beats[13]
    assert disks_of(beat) == ["prepare abort", "prepare abort", "", "prepare abort"]
    assert beat.scene["requests"][0]["outcome"] == "aborted"
    arrivals = [(each["from"], each["to"], each["type"]) for each in beat.scene["passed"] if each["end"] == 1]
    assert arrivals == [(1, 2, "tx.decision")]


@pytest.mark.parametrize(
    ("link", "wanted", "disks"),
    [
        (
            "#bank=2x1&moves=move+1.2+2,pay+1+1-2+5",
            "batch frozen c1; frozen n1 A; batch active c2; updates_map n1 c2; retries n2 A; commits n2",
            ["freeze transfer flip", "copy activate transfer"],
        ),
        (
            "#bank=2x1&moves=pay+1+1-2+5,move+1.2+2,3,retry+2",
            "commits n1; batch frozen c1; batch active c2; retries n2 A; remembers n2 A",
            ["transfer freeze flip", "copy activate"],
        ),
    ],
    ids=["a write while its shard moves runs afterwards", "the new owner does not repeat a write"],
)
def test_mit_a_write_runs_once_although_its_shard_moves(link, wanted, disks):
    told, last = played(link)
    assert_in_order(wanted, told)
    assert disks_of(last) == disks
    assert [cards_of(last)[account]["balance"] for account in (1, 2)] == [5, 15]


def test_stanford_3_one_prepare_can_serve_all_slots():
    told, last = played("#bank=1x3&moves=pay+1+1-2+5,pay+1+3-4+3,1,kill+1,stand+2,4,pay+2+1-2+1")
    assert_in_order("proposes_again n2 A and B 2 3", told)
    assert (told.count("stands n2"), last.end) == (1, "3 commit")


def test_stanford_4_a_follower_must_compare_ballots_before_it_takes_a_slot_as_chosen():
    """n1 has B in slot 3, misses C there, and hears of that slot with the Accept of D."""
    told, last = played(
        "#bank=1x3&rule=same-ballot&moves=isolate+1,pay+1+1-2+1,pay+1+1-2+5,stand+2,1,connect+1,"
        "until+1+NEW-VIEW+chosen,pay+2+3-4+3,drop+2-1+Accept+2,until+1+transfer+chosen,pay+2+3-4+1"
    )
    assert_in_order("chosen c1 C 3; trusts n1 3; disagree n2 B 3", told)
    assert "Accept for slot 4" in last.caption
    assert cards_of(last)[1]["remark"]["text"] == "n1: 5"
