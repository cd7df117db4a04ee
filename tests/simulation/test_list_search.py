"""The search of the list finds no violation in the real rules, and finds one without each safeguard."""

import pytest

from consensus.simulation.list_search import SAFEGUARDS, SCOPES, ListSearch

DROPPED, CROSSED, AGAIN = (
    "list lacks a change",
    "has a different list",
    "begins an incarnation again",
)
FINDINGS = {
    "ticket": ("add-and-retire", DROPPED),
    "sealed": ("add-and-retire", DROPPED),
    "ask-on": ("add-and-retire", DROPPED),
    "count": ("add-and-reset", DROPPED),
    "held": ("add-three", AGAIN),
    "enrolled": ("two-adds", AGAIN),
    "own-list": ("add-and-reset", CROSSED),
    "carry": ("add-and-reset", CROSSED),
    "catch-up": ("add-and-reset", DROPPED),
    "named": ("add-and-forget", DROPPED),
}


@pytest.mark.parametrize(
    "scope",
    [pytest.param(name, marks=pytest.mark.long if "two" in name else pytest.mark.deep) for name in SCOPES],
)
def test_the_rules_hold(scope):
    found = ListSearch(scope).run()
    assert (found.violation, found.way) == ("", [])
    assert found.states > 100


@pytest.mark.deep
@pytest.mark.parametrize("safeguard", SAFEGUARDS)
def test_each_safeguard_is_needed(safeguard):
    scope, violation = FINDINGS[safeguard]
    assert violation in ListSearch(scope, without=safeguard).run().violation
