"""Short descriptions of the built-in scenarios, for the pages that list them."""

from __future__ import annotations

from typing import NamedTuple

from consensus.scenarios.scenario import scenarios


class Card(NamedTuple):
    """A scenario's entry in a list. ``about`` describes it in one sentence."""

    name: str
    title: str
    about: str


def cards() -> tuple[Card, ...]:
    """One card for each built-in scenario, in the recommended order of the scenarios."""
    return tuple(Card(name, scenario.title, scenario.about) for name, scenario in scenarios().items())
