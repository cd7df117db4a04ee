"""The search for deadlocks and starved waiters: the real rules pass, and need rules 1 and 2."""

import pytest

from consensus.core.scheduler import scheduler as scheduling
from consensus.simulation.abstract_log.waiting import SCOPES, WaitingSearch
from tests.mutations import scheduler

pytestmark = pytest.mark.long
LARGE = ("waiting-ring",)


@pytest.mark.parametrize(
    "scope", [pytest.param(each, marks=pytest.mark.deep) if each in LARGE else each for each in SCOPES]
)
def test_every_order_ends_with_all_committed(scope):
    found = WaitingSearch(scope).run()
    assert found.violation == "", "\n".join(found.way)


@pytest.mark.parametrize("scope", ["waiting-convoy", "waiting-local", "waiting-wide"])
def test_reservations_in_other_clusters_cause_no_deadlock(scope, monkeypatch):
    monkeypatch.setattr(scheduling, "LONG_LINE", 1)
    search = WaitingSearch(scope)
    found = search.run()
    assert found.violation == "", "\n".join(found.way)
    assert any(getattr(message, "reservations", None) for message in search._messages)


@pytest.mark.parametrize(
    ("mutation", "scope", "violation"),
    [
        (scheduler.nothing_is_reserved, "waiting-wide", "starvation"),
        (scheduler.nobody_is_wounded, "waiting-pair", "deadlock"),
    ],
    ids=["rule 1", "rule 2"],
)
def test_a_rule_taken_away_is_found(mutation, scope, violation, monkeypatch):
    mutation(monkeypatch)
    assert WaitingSearch(scope).run().violation.startswith(violation)
