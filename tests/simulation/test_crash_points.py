"""Crashes leaders at every point of two-phase commit: around each message and each disk write.

The victim is the coordinator's leader, a participant's leader, or all leaders. A victim restarts immediately,
after a new leader is elected, or after the transactions have finished.

In every run, the client must get an answer and all clusters must reach the same decision. No lock or undo
record may remain, and no money may be lost. Nobody may be blocked for longer than one election plus twice
the timeout of two-phase commit. ``crashing.py`` runs the scenarios, and the simulation checks its invariants
at every step.
"""

from collections import Counter
from functools import cache
from typing import NamedTuple

import pytest

from consensus.protocol.messages.client import Status
from tests.simulation.crash_points import Point
from tests.simulation.crashing import BALANCE, RESTART_TIMES, Crash, CrashRun, PlannedTransaction

pytestmark = pytest.mark.long

type Nodes = tuple[int, ...]
LEADERS_TO_CRASH: dict[int, tuple[Nodes, ...]] = {2: ((1,), (4,), (1, 4)), 3: ((1,), (4,), (1, 4, 7))}
"""By number of clusters, the choices of nodes to crash.

They are the leader of cluster 1 (the coordinator), the leader of cluster 2 (a participant), and all leaders.
"""


class Scenario(NamedTuple):
    """Transactions, and the statuses that they may get without and with a crash.

    Each of the ``wishes`` is a transaction: the cluster that it is sent to, and a flat tuple of (account,
    amount) pairs. ``other_allowed_statuses`` are allowed only after a crash. ``restart_times`` says when
    crashed nodes restart; see ``RESTART_TIMES``.
    """

    wishes: tuple[PlannedTransaction, ...]
    crash_free_statuses: tuple[int, ...]
    clusters: int = 2
    seed: int = 1
    other_allowed_statuses: frozenset[int] = frozenset()
    restart_times: tuple[str, ...] = RESTART_TIMES[:2]

    def play(self, crash: Crash | None = None) -> CrashRun:
        return CrashRun(self.wishes, self.clusters, crash, self.seed)


COMMITTED = Status.COMMITTED
CRASH_ABORT_STATUSES = frozenset(
    {Status.COORDINATOR_TIMEOUT, Status.PARTICIPANT_UNAVAILABLE, Status.LOCK_TIMEOUT}
)
"""Statuses with which a crash may abort a transaction that would otherwise commit."""
SCENARIOS = {
    "transfer": Scenario(
        (PlannedTransaction(1, (1, -5, 5, 5)),),
        (COMMITTED,),
        other_allowed_statuses=CRASH_ABORT_STATUSES,
        restart_times=RESTART_TIMES,
    ),
    "three clusters": Scenario(
        (PlannedTransaction(1, (1, -6, 5, 1, 6, 1, 9, 4)),),
        (COMMITTED,),
        clusters=3,
        other_allowed_statuses=CRASH_ABORT_STATUSES,
    ),
    "participant has not the money": Scenario(
        (PlannedTransaction(1, (1, -5, 6, -1_000, 2, 1_005)),), (Status.INSUFFICIENT_FUNDS,)
    ),
    "unknown account": Scenario((PlannedTransaction(1, (1, -5, 5, 3, 10**9, 2)),), (Status.UNKNOWN_ACCOUNT,)),
    "lock conflict": Scenario(
        (PlannedTransaction(1, (1, -5, 5, 5)), PlannedTransaction(2, (5, -7, 1, 7))),
        (COMMITTED, COMMITTED),
        seed=5,
        other_allowed_statuses=CRASH_ABORT_STATUSES,
        restart_times=("led",),
    ),
}


@cache
def crash_points_of(name: str) -> tuple[Point, ...]:
    """Every point of the scenario's run without a crash."""
    play = SCENARIOS[name].play()
    points = tuple(play.run_without_crash())
    assert play.statuses == SCENARIOS[name].crash_free_statuses
    return points


@pytest.mark.parametrize("name", SCENARIOS)
def test_crash_points_cover_every_message_and_write(name: str) -> None:
    """Every sent message is received, every write that starts finishes, and every expected kind occurs."""
    point_counts = Counter((point.act, point.phase, point.label) for point in crash_points_of(name))
    assert len(set(crash_points_of(name))) == len(crash_points_of(name))
    for (act, phase, label), count in point_counts.items():
        if act == "send":
            assert point_counts["receive", phase, label] == count, "no message is lost"
        if phase == "after":
            # One write may hold what several steps appended.
            assert point_counts[act, "during" if act == "persist" else "before", label] == count
    sent_labels = {label for act, _, label in point_counts if act == "send"}
    assert sent_labels >= {"TxPrepare", "TxVote", "TxDecision", "TxAck"}
    # "P" labels a prepare entry of the log, and "CA" a commit or abort entry.
    assert sent_labels >= {
        f"{message} {entry}" for message in ("Accept", "Accepted") for entry in ("P", "CA")
    }
    writes = {
        (point.phase, point.label, point.node) for point in crash_points_of(name) if point.act == "persist"
    }
    nodes = range(1, 3 * SCENARIOS[name].clusters + 1)
    if SCENARIOS[name].crash_free_statuses == (COMMITTED,):
        expected_writes = {
            (phase, entry, node)
            for phase in ("before", "during", "after")
            for entry in ("P", "CA")
            for node in nodes
        }
        assert writes >= expected_writes


@pytest.mark.parametrize("stride", [pytest.param(1, marks=pytest.mark.deep), 17], ids=["each", "some"])
@pytest.mark.parametrize("victim_index", range(3), ids=["coordinator", "participant", "all"])
@pytest.mark.parametrize("name", SCENARIOS)
def test_a_crash_at_every_point_leaves_one_end(name: str, victim_index: int, stride: int) -> None:
    """Wherever a crash happens, the balances match the statuses that the clients received.

    ``make deep`` crashes at each point. CI crashes at every 17th point, with a different offset
    for each victim.
    """
    scenario = SCENARIOS[name]
    for point in crash_points_of(name)[victim_index * stride // 3 :: stride]:
        for restart_time in scenario.restart_times:
            crash = Crash(point, LEADERS_TO_CRASH[scenario.clusters][victim_index], restart_time)
            play = scenario.play(crash)
            try:
                play.run()
            except AssertionError as error:
                raise AssertionError(f"{crash}: {error}") from error
            assert len(play.statuses) == len(scenario.wishes)
            change_by_account: Counter[int] = Counter()
            for wish, status, crash_free_status in zip(
                scenario.wishes, play.statuses, scenario.crash_free_statuses, strict=True
            ):
                assert status == crash_free_status or status in scenario.other_allowed_statuses, (
                    f"{crash}: {status!r}"
                )
                if status == COMMITTED:
                    change_by_account.update(dict(zip(wish.legs[::2], wish.legs[1::2], strict=True)))
            assert play.balances() == {
                account: BALANCE + change_by_account[account] for account in play.balances()
            }, str(crash)
