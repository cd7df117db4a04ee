"""Says in words what an entry of the action log did."""

from collections import defaultdict
from typing import Final

from bankweb.identity.models import Action
from consensus.protocol.faults import NODE_ACTIONS

_DEEDS: Final = {
    "sign-in": "signed in",
    "sign-out": "signed out",
    "person": "added {name} as {role}",
    "person-change": "changed {name}, who is now {role}",
    "person-restored": "brought {name} back, without access",
    "token": "made the token “{name}”",
    "token-revoke": "revoked the token “{name}”",
    "batch": "sent a batch of {transactions} transactions",
    "bulk": "began to send a bulk of {transfers} transfers",
    "ambient": "switched the site's own traffic",
    "link": "changed links between nodes",
    "heal": "healed everything",
    "reset": "reset the bank",
    "lost-keys-accept": "accepted the loss of keys",
    "start-over": "started over with a new bank",
    "cluster-resize": "began to give cluster {cluster} {nodes} nodes",
    "recording": "kept a recording",
    "benchmark": "started a benchmark",
    "partition": "partitioned a graph",
    "lab": "started a {kind} run",
    "scenario": "started the scenario “{scenario}”",
    "testset": "opened the test sets “{name}”",
    "testset-next": "began a test set",
    "testset-all": "began to run all test sets",
    "redistribution-plan": "planned to move {moves} accounts",
    "redistribution-apply": "began to move {moves} accounts",
    "redistribution-rollback": "began to take {moves} moves back",
}


def deed_of(action: Action) -> str:
    """What an action did, as a phrase that follows the actor's name.

    A rare command is shown under its logged name, without its arguments. The Django admin shows those.
    """
    if action.command in NODE_ACTIONS:
        return f"used “{action.command}” on n{action.arguments.get('node', '?')}"
    deed = _DEEDS.get(action.command, f"used “{action.command}”")
    return deed.format_map(defaultdict(lambda: "?", action.arguments))


def remark_on(action: Action) -> str:
    """The result of an action, or "" if the phrase of :func:`deed_of` implies it.

    An action that was cut off halfway keeps the result "begun".
    """
    implied = {"ok", "planned", "begun"} if deed_of(action).startswith("began") else {"ok", "planned"}
    return "" if action.result in implied else action.result
