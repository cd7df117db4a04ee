"""Says in words what an entry of the action log did."""

from collections import defaultdict
from typing import Any, Final

from bankweb.identity.models import Action
from consensus.protocol.faults import NODE_ACTIONS

_DEEDS: Final = {
    "sign-in": "signed in",
    "sign-out": "signed out",
    "person": "added {name} as {role}",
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
    "cluster-drain": "began to drain cluster {cluster}",
    "cluster-rejoin": "let cluster {cluster} rejoin",
    "cluster-resize": "began to resize cluster {cluster} to {nodes} nodes",
    "cluster-retire": "retired cluster {cluster} into cluster {into}",
    "add-cluster": "added a cluster",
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
    "redistribution-move": "began to move accounts by hand",
    "redistribution-rollback": "began to take {moves} moves back",
    "saw-node-lost": "lost touch with node {node} on {host}",
    "saw-node-back": "saw node {node} come back",
    "saw-node-replaced": "saw that node {node} was replaced by a new one on {host}",
    "saw-cluster-added": "saw that cluster {cluster} was added",
    "saw-cluster-retired": "saw that cluster {cluster} was retired into cluster {into}",
    "saw-reset": "saw that the bank was reset",
    "saw-restore": "saw that the bank was restored from a backup",
}
_REQUESTS: Final = {
    "link": "change links between nodes",
    "heal": "heal everything",
    "reset": "reset the bank",
    "start-over": "start over with a new bank",
    "reset-counters": "reset the counters",
    "add-cluster": "add a cluster",
    "cluster-retire": "retire cluster {cluster} into cluster {into}",
    "cluster-resize": "resize cluster {cluster} to {nodes} nodes",
} | {action: f"use “{action}” on n{{node}}" for action in NODE_ACTIONS}
"""The phrase that follows "asked to" for each action that is logged before it runs.

It is shown unless the action's result is "ok", because the action may then not have happened.
"""


def deed_of(action: Action) -> str:
    """What an action did, as a phrase that follows the actor's name.

    A rare command is shown under its logged name, without its arguments. The Django admin shows those.
    """
    if action.command in _REQUESTS and action.result != "ok":
        deed = f"asked to {_REQUESTS[action.command]}"
    elif action.command in NODE_ACTIONS:
        deed = f"used “{action.command}” on n{{node}}"
    elif action.command == "person-change":
        deed = _change_of_person(action.arguments)
    else:
        deed = _DEEDS.get(action.command, f"used “{action.command}”")
    return deed.format_map(defaultdict(lambda: "?", action.arguments))


def _change_of_person(change: dict[str, Any]) -> str:
    role = "took away the access of {name}" if change["role"] == "nobody" else "gave {name} the role {role}"
    if not change.get("new_password"):
        return role
    is_role_kept = change.get("former_role") == change["role"]
    return "gave {name} a new password" if is_role_kept else f"{role}, and set a new password"


def remark_on(action: Action) -> str:
    """The result of an action, or "" if the phrase of :func:`deed_of` implies it.

    An action that was cut off halfway keeps the result "begun".
    """
    implied = {"ok", "planned", "begun"} if deed_of(action).startswith("began") else {"ok", "planned"}
    return "" if action.result in implied else action.result
