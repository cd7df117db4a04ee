"""Applies trace events about timers, account migrations and the partitioner to the state that pages show.

:mod:`consensus.trace.fold` calls these handlers, and :mod:`consensus.trace.events` explains the events.

The partitioner computes a migration *plan*, which moves accounts between clusters in *batches*. An account's
*epoch* counts its moves. If two reports disagree about the cluster that owns it, the higher epoch wins.
"""

from typing import Any, Final

from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import TraceEvent

TIMERS_MAX: Final = 8
"""Maximum number of timers that the state for the pages lists for one node; further ones are ignored."""
PLANS_MAX: Final = 10
BATCHES_MAX: Final = 40
ACCOUNTS_MAX: Final = 64
"""Maximum number of accounts that the state for the pages lists for one migrating batch."""
OWNERS_MAX: Final = 20_000
"""Maximum number of moved accounts whose owner the state records; further ones are ignored."""
BATCH_STATE_AFTER: Final = {
    "mig.start": "moving",
    "mig.chunk": "moving",
    "mig.flip": "moved",
    "mig.done": "moved",
    "mig.abort": "back",
}
"""The displayed state of a migrating batch after each kind of event; "back" means rolled back."""
TIMER_STATE_AFTER: Final = {"timer.set": "set", "timer.fire": "fired", "timer.cancel": "cancelled"}
"""The displayed state of a timer after each kind of event."""
PLAN_STATE_AFTER: Final = {
    "mig.plan": "planned",
    "mig.start": "running",
    "mig.chunk": "running",
    "mig.flip": "running",
    "mig.done": "done",
    "mig.abort": "aborted",
}
"""The displayed state of a migration plan after each kind of event."""


def on_timer_event(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``timer.*``: record the latest change of a node's timer."""
    node = draft.entry("nodes", str(event["n"]))
    if node is None:
        return
    timers = dict(node.get("timers", {}))
    if event["name"] in timers or len(timers) < TIMERS_MAX:
        timers[event["name"]] = {
            "is": TIMER_STATE_AFTER[event["k"]],
            "ts": event["ts"],
            "due": event.get("due", 0),
        }
        node["timers"] = timers


def on_map_epoch(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``map.epoch``: the reporting node's cluster now owns the listed accounts."""
    draft.state["epoch"] = max(draft.state["epoch"], event["epoch"])
    if "accounts" in event:
        _set_owners(draft, event, event.get("cl", 0))


def on_map_moved(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``map.moved``: set the owners of the listed accounts.

    The site emits this event when it finds in the shard map a migration whose own events it has missed.
    """
    rows = event["rows"]  # a flat list of triples
    for account, cluster, epoch in zip(rows[::3], rows[1::3], rows[2::3], strict=False):
        _set_owner(draft, account, cluster, epoch)


def on_map_opened(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``map.opened``: store in ``births`` which cluster has opened which account ids.

    The state lacks that key until the bank has opened an account.
    """
    draft.state["births"] = list(event["rows"])


def _set_owners(draft: CopyOnWrite, event: TraceEvent, cluster: int) -> None:
    epochs = event.get("epochs", ())
    for index, account in enumerate(event["accounts"]):
        _set_owner(draft, account, cluster, epochs[index] if index < len(epochs) else 0)


def _set_owner(draft: CopyOnWrite, account: int, cluster: int, epoch: int) -> None:
    """Set the owner of an account, unless a report with a higher epoch is known.

    Recordings from an earlier release have no epochs, so ``epoch`` is 0. In that case, the latest report
    wins.

    An account that has returned to its original cluster stays in ``owners``. Otherwise a late event about its
    first move would be mistaken for a new move.
    """
    owners = draft.part("owners")
    key = str(account)
    known_owner = owners.get(key)
    if known_owner is None:
        if len(owners) < OWNERS_MAX:
            owners[key] = [cluster, epoch or 1]
        return
    known_cluster, known_epoch = known_owner
    is_move_without_epoch = epoch == 0 and cluster != known_cluster
    if epoch > known_epoch or is_move_without_epoch:
        owners[key] = [cluster, epoch or known_epoch + 1]


def is_about_whole_plan(event: TraceEvent) -> bool:
    """Whether a ``mig.*`` event is about a whole plan, not about one of its batches."""
    return "batch" not in event


def on_migration(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``mig.*``: record a plan's progress. Once a plan is done or aborted, it keeps that state."""
    if "accounts" in event and not is_about_whole_plan(event):
        _record_batch(draft, event)
        if event["k"] == "mig.flip":  # the source cluster has handed the batch over
            _set_owners(draft, event, event.get("to", 0))
    plans = draft.part("plans")
    index = next((i for i, plan in enumerate(plans) if plan["plan"] == event["plan"]), -1)
    if index < 0:
        new_plan = {
            "plan": event["plan"],
            "state": "",
            "batch": 0,
            "chunks": 0,
            "flips": 0,
            "why": "",
            "ts": 0,
        }
        draft.push("plans", new_plan, PLANS_MAX)
    plan = draft.item("plans", index)
    if plan["state"] not in ("done", "aborted"):
        plan["state"] = PLAN_STATE_AFTER[event["k"]] if is_about_whole_plan(event) else "running"
    plan["ts"] = event["ts"]
    plan["batch"] = max(plan["batch"], event.get("batch", 0))
    plan["chunks"] += event["k"] == "mig.chunk"
    plan["flips"] += event["k"] == "mig.flip"
    plan["why"] = event.get("why", plan["why"])


def _record_batch(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Record the accounts of a migrating batch, and its current state in the field ``is``."""
    batches = draft.part("moves")
    source_cluster = event.get("cl", 0)
    index = len(batches) - 1
    batch_key = (source_cluster, event["batch"])
    while index >= 0 and (batches[index]["from"], batches[index]["batch"]) != batch_key:
        index -= 1
    if index < 0:
        new_batch = {
            "plan": event["plan"], "batch": event["batch"], "from": source_cluster, "to": event.get("to", 0),
            "accounts": list(event["accounts"][:ACCOUNTS_MAX]), "is": "", "ts": 0,
        }  # fmt: skip
        draft.push("moves", new_batch, BATCHES_MAX)
    batch = draft.item("moves", index)
    batch["is"], batch["ts"] = BATCH_STATE_AFTER[event["k"]], event["ts"]


def on_partitioner(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``hg.*``: record the hypergraph partitioner's progress with its current plan.

    ``km1`` is the cost of the partition, and ``is`` names the partitioner's latest step.
    """
    progress: dict[str, Any] = draft.state["hg"]
    if progress.get("plan") != event["plan"] or event["k"] == "hg.snapshot":
        progress = {"plan": event["plan"], "level": 0, "moved": 0, "km1": 0, "imbalance": 0, "ts": 0}
    move_count = event.get("count", len(event["moves"])) if event["k"] == "hg.moves" else 0
    latest_step = {
        "is": event["k"].removeprefix("hg."),
        "trial": event.get("trial", False),
        "ts": event["ts"],
    }
    statistics = {name: event[name] for name in ("level", "vertices", "km1", "imbalance") if name in event}
    draft.state["hg"] = {**progress, **statistics, **latest_step, "moved": progress["moved"] + move_count}
