"""The rules of single-decree Paxos that a visitor can switch off."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final, NamedTuple

from consensus.sandbox.boards import rules as bank_rules
from consensus.sandbox.shape import RefusedError


class Rule(NamedTuple):
    """A rule that can be switched off. ``without`` says what happens while it is off."""

    title: str
    without: str


RULES: Final = {
    "prepare": Rule("Prepare comes first", "A proposer sends Accept at once."),
    "promise": Rule("A promise binds", "A node accepts a ballot below its promise."),
    "earlier-values": Rule("A reported value comes first", "A proposer ignores the reported values."),
    "highest-ballot": Rule("The highest ballot wins", "A proposer takes the value with the lowest ballot."),
    "promise-on-disk": Rule("The promise is on disk", "A node that crashes forgets its promise."),
    "accepted-on-disk": Rule(
        "The accepted value is on disk", "A node that crashes forgets what it accepted."
    ),
    "accepted-ballot": Rule(
        "A value keeps its ballot", "A node that restarts gives its accepted value the promised ballot."
    ),
    "majority": Rule("A quorum is a majority", "Half of the nodes, rounded down, are a quorum."),
    "fresh-ballot": Rule("A ballot is used only once", "A proposer that crashes forgets its last round."),
    "accept-promises": Rule("An Accept raises the promise", "A node accepts, and keeps its lower promise."),
    "decide-chosen": Rule("Only what is chosen is decided", "A node decides as soon as it accepts."),
}
_AS_IN_THE_BANK: Final = ("promise", "earlier-values", "highest-ballot")
"""The rules that are switched off by patching the replica, as in the bank's puzzles.

``World`` switches off the other rules itself.
"""


def rules_in(text: str) -> frozenset[str]:
    """Parse the comma-separated names of the rules that a link switches off. Raises ``RefusedError``."""
    names = frozenset(text.split(",")) if text else frozenset()
    if unknown := sorted(names - RULES.keys()):
        raise RefusedError(f"One value has no rule “{unknown[0][:40]}”. It has {', '.join(RULES)}.")
    return names


@contextmanager
def switched_off(names: frozenset[str]) -> Iterator[None]:
    with ExitStack() as stack:
        for name in _AS_IN_THE_BANK:
            if name in names:
                stack.enter_context(bank_rules.switched_off(name))
        yield
