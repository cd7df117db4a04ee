"""Every fault that can be injected, declared once.

The names, arguments, bounds and descriptions of faults all come from here. They are used by the nodes, the
Django site (pages and REST API), scenario files, the simulator, and ``manage.py verify``, which tests a real
bank under faults.

To add a link fault, add a field to :class:`LinkFault` and implement its effect in
``consensus/node/faults.py``. docs/howto/extend.md has patches for that and for a fault of a node.
"""

from collections.abc import Iterator
from typing import Annotated, Any, Final, Literal, NamedTuple, get_type_hints

import msgspec

PROCESS, NODE, LINK, DISK, CLOCK = "process", "node", "link", "disk", "clock"
SITE, NETWORK = "site", "network"
"""The kinds of target that a fault can have.

Unlike a ``process`` fault, a ``node`` fault leaves the node's process running. ``site`` is the process or the
database of the Django site.
"""
BY_HAND, SCENARIO, VERIFY, SIMULATION = "by hand", "scenario", "verify", "simulation"
"""The ways to cause a fault. "By hand" means on the site's pages, over REST or by operator commands."""
SPAN_MS_MAX: Final = 60_000.0
"""The longest delay of a link, and the longest duration of a disk fault."""
SKEW_MS_MAX: Final = 3_600_000.0
"""The largest error that can be injected into a wall clock."""


def _argument(
    label: str, description: str, state_template: str, suggested: float = 0, maximum: float | None = None
) -> msgspec.Meta:
    """Describe a field of :class:`LinkFault`."""
    extra = {"state": state_template, "usual": suggested}
    bounds: dict[str, Any] = {} if maximum is None else {"ge": 0, "le": maximum}
    return msgspec.Meta(title=label, description=description, extra=extra, **bounds)


class LinkFault(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What happens to messages from one node to another. With all fields at their defaults the link works."""

    cut: Annotated[bool, _argument("Cut", "No message arrives any more.", "cut")] = False
    delay_ms: Annotated[
        float, _argument("Delay", "Each message arrives later.", "delayed by {} ms", 150, SPAN_MS_MAX)
    ] = 0.0
    loss: Annotated[
        float, _argument("Lose", "Some messages do not arrive.", "loses {} % of messages", 0.4, 1)
    ] = 0.0

    @classmethod
    def usual(cls, name: str) -> LinkFault:
        """A fault in which only the field ``name`` is set, to its suggested (``usual``) value."""
        (argument,) = (argument for argument in LINK_ARGUMENTS if argument.name == name)
        is_numeric = bool(argument.most)  # only numbers have an upper bound
        fields: dict[str, Any] = {name: argument.usual if is_numeric else True}
        return cls(**fields)

    def arguments(self) -> dict[str, Any]:
        """The fields that are set, for the operator command ``link``."""
        return {field.name: value for field in LINK_ARGUMENTS if (value := getattr(self, field.name))}

    def __str__(self) -> str:
        """Describe the link, as in "delayed by 20 ms, loses 25 % of messages". Without a fault: "healed"."""
        descriptions = [
            argument.state.format(f"{getattr(self, argument.name) * argument.scale:g}")
            for argument in LINK_ARGUMENTS
            if getattr(self, argument.name)
        ]
        if self.cut:
            return "cut"
        return ", ".join(descriptions) or "healed"


class Argument(NamedTuple):
    """A field of :class:`LinkFault`, as forms and schemas need it.

    Attributes:
        label: the text of the button that causes the fault.
        about: what happens, as a sentence.
        state: a template that describes a link with this fault. ``{}`` stands for the value.
        usual: the suggested value.
        most: the upper bound, which is 1 for a fraction. None for a boolean field.
    """

    name: str
    label: str
    about: str
    state: str
    usual: float
    most: float | None

    @property
    def scale(self) -> int:
        """Factor that converts the value to the displayed number. Fractions are displayed as percentages."""
        return 100 if self.most == 1 else 1

    @property
    def suggested_text(self) -> str:
        """The suggested value, in the unit that forms display."""
        return f"{self.usual * self.scale:g}"

    @property
    def maximum_text(self) -> str:
        """The upper bound, in the unit that forms display."""
        return f"{(self.most or 0) * self.scale:g}"

    @property
    def unit(self) -> str:
        """The text after the number, such as ``ms`` or ``% of messages``."""
        return self.state.partition("{}")[2].strip()


def _collect_link_arguments() -> tuple[Argument, ...]:
    arguments = []
    for name, hint in get_type_hints(LinkFault, include_extras=True).items():
        (meta,) = hint.__metadata__
        arguments.append(Argument(name, meta.title, meta.description, **meta.extra, most=meta.le))
    return tuple(arguments)


LINK_ARGUMENTS: Final = _collect_link_arguments()


class Tampering(msgspec.Struct, forbid_unknown_fields=True):
    """Faults of a node's disk and clock. Only nodes started by ``manage.py verify`` accept them."""

    disk: Literal["", "stall", "fail", "full"] | None = None
    """The disk fault to start. "" ends the current fault, and None changes nothing."""
    span_ms: Annotated[float, msgspec.Meta(ge=0, le=SPAN_MS_MAX)] = 0.0
    skew_ms: Annotated[float, msgspec.Meta(ge=-SKEW_MS_MAX, le=SKEW_MS_MAX)] | None = None
    """The error to give the wall clock. None changes nothing."""


class Words(NamedTuple):
    """The texts that the site shows for an action on a node, such as killing it.

    Attributes:
        summary: the title of its REST route.
        hint: the sentence beside its button.
        doing: the start of a caption, which the node's name completes.
        result: the end of the sentence that confirms it.
        about: the description of its REST route, if that is not the fault's.
    """

    summary: str
    hint: str
    doing: str
    result: str
    about: str = ""


class Outage(NamedTuple):
    """Describes a fault with which a user can take a node out of service, such as a kill.

    Attributes:
        state: the node's state while the fault lasts.
        event: the kind of trace event that is recorded when the fault begins.
        verb: what a caption says that the node does at that moment.
    """

    state: str
    event: str
    verb: str
    begin: Words
    end: Words


class Fault(NamedTuple):
    """A kind of fault.

    Attributes:
        name: the name used in commands, REST, scenario files and simulator schedules.
        target_kind: what the fault affects, such as ``PROCESS`` or ``LINK``.
        where: the ways to cause the fault, such as ``BY_HAND`` or ``SIMULATION``.
        about: what happens, as a sentence.
        ended_by: the action with which a user or scenario ends the fault; empty if there is none.
        outage: set if users can take a node out of service with this fault. The site then offers a REST
            route and a button for it, and shows it as the node's state and as an event.
    """

    name: str
    target_kind: str
    where: tuple[str, ...]
    about: str
    ended_by: str = ""
    outage: Outage | None = None


FAULTS: Final = (
    Fault(
        "kill",
        PROCESS,
        (BY_HAND, SCENARIO, VERIFY),
        "SIGKILL; it stays down until `restart`.",
        "restart",
        Outage(
            "killed",
            "node.down",
            "dies",
            Words(
                "Kill a node's process",
                "Crashes it. Only what is on its disk survives.",
                "Killing",
                "is killed and stays down until restart",
            ),
            Words(
                "Start a node's process",
                "It starts again from its disk.",
                "Restarting",
                "is being started",
                "If the process is still running, it is stopped first.",
            ),
        ),
    ),
    Fault("crash", PROCESS, (SIMULATION,), "A node loses power, and with it what its disk had not synced."),
    Fault("crash_leader", PROCESS, (SIMULATION,), "The leader of the node's cluster loses power."),
    Fault("crash_all", PROCESS, (SIMULATION,), "All nodes of the node's cluster lose power."),
    Fault(
        "pause",
        PROCESS,
        (BY_HAND, VERIFY, SIMULATION),
        "SIGSTOP; `resume` continues it.",
        "resume",
        Outage(
            "paused",
            "node.pause",
            "freezes",
            Words(
                "Pause a node's process",
                "Freezes it. It keeps its memory, and messages wait for it.",
                "Pausing",
                "is paused",
            ),
            Words(
                "Resume a paused process",
                "It continues where it was frozen.",
                "Resuming",
                "is running again",
                "Sends SIGCONT to the process.",
            ),
        ),
    ),
    Fault("pause_leader", PROCESS, (SIMULATION,), "The leader of the node's cluster is paused."),
    Fault(
        "fail",
        NODE,
        (BY_HAND, SCENARIO, VERIFY, SIMULATION),
        "The node acts disconnected from peers and clients. Its timers stop, but it keeps its state.",
        "recover",
        Outage(
            "failed",
            "node.fail",
            "drops off the network",
            Words(
                "Fail a node (F)",
                "Disconnects it. It keeps its memory, but messages are lost.",
                "Disconnecting",
                "is cut off from all others; it keeps its data",
            ),
            Words(
                "Recover a failed node (R)",
                "It takes part again.",
                "Reconnecting",
                "takes part again",
                "The node communicates again.",
            ),
        ),
    ),
    Fault("fail_leader", NODE, (SIMULATION,), "The leader of the node's cluster acts disconnected."),
    Fault("partition", LINK, (VERIFY,), "Links of a node are faulty, in one direction or both."),
    Fault("link", LINK, (BY_HAND, SCENARIO), "Messages on a link are blocked, delayed or lost.", "heal"),
    Fault("slow", LINK, (SCENARIO,), "Messages from one cluster to another arrive later.", "heal"),
    Fault(
        "cut",
        LINK,
        (SCENARIO, SIMULATION),
        "No message passes between two nodes; in a scenario, between a node and all others.",
        "heal",
    ),
    Fault("cut_one_way", LINK, (SIMULATION,), "No message passes from `node` to `other`."),
    Fault("isolate", LINK, (SIMULATION,), "No message passes between a node and the rest of its cluster."),
    Fault("isolate_leader", LINK, (SIMULATION,), "No message passes between a leader and its followers."),
    Fault("deaf", LINK, (SIMULATION,), "A node receives nothing from its cluster, but can still send."),
    Fault("slow_link", LINK, (SIMULATION,), "Messages from `node` to `other` arrive later."),
    Fault("lossy_link", LINK, (SIMULATION,), "Some messages from `node` to `other` do not arrive."),
    Fault("clock", CLOCK, (VERIFY,), "A node's wall clock is wrong by up to five seconds."),
    Fault("disk", DISK, (VERIFY,), "A node's disk stalls, fails or is full."),
    Fault("slow_disk", DISK, (SIMULATION,), "A disk takes up to 120 times as long."),
    Fault("stuck_disk_leader", DISK, (SIMULATION,), "A sync on the leader's disk hangs."),
    Fault("lose_disk", DISK, (SIMULATION,), "A node crashes, and its disk is empty afterwards."),
    Fault("flip_bit", DISK, (SIMULATION,), "A node crashes, and a bit of its journal is wrong afterwards."),
    Fault("damage_checkpoint", DISK, (SIMULATION,), "A node crashes, and its checkpoint is damaged."),
    Fault("reset_connections", LINK, (SIMULATION,), "All connections of clients to a node break."),
    Fault("site", SITE, (VERIFY,), "The site's process is killed or paused."),
    Fault("database", SITE, (VERIFY,), "The site's database is locked, or cannot write to its disk."),
    Fault("network", NETWORK, (VERIFY,), "The kernel drops packets: all, or those of a cluster or a node."),
    Fault(
        "backup",
        NODE,
        (VERIFY,),
        "Backups are taken during the other faults, and checked against the history.",
    ),
    Fault(
        "restore", NODE, (VERIFY,), "At the end, backups are restored under load; the answers must stay true."
    ),
)
"""All kinds of fault. The simulator picks them by index, so a new order changes the run of every seed."""
BY_NAME: Final = {fault.name: fault for fault in FAULTS}


class NodeAction(NamedTuple):
    """An action that takes a node out of service or brings it back.

    ``state`` is the node's state afterwards, and ``event`` the kind of trace event that records the action.
    The supervisor carries out the actions on a process. Any other action is sent to the node as an operator's
    command, and calls the node's method of the same name.
    """

    name: str
    fault: Fault
    words: Words
    state: str
    event: str

    @property
    def begins(self) -> bool:
        return self.name == self.fault.name

    @property
    def is_on_process(self) -> bool:
        return self.fault.target_kind == PROCESS


def _node_actions() -> Iterator[NodeAction]:
    for fault in sorted(FAULTS, key=lambda fault: fault.target_kind == PROCESS):
        if (outage := fault.outage) is not None:
            return_event = "node.up" if fault.target_kind == PROCESS else "node.recover"
            yield NodeAction(fault.name, fault, outage.begin, outage.state, outage.event)
            yield NodeAction(fault.ended_by, fault, outage.end, "up", return_event)


NODE_ACTIONS: Final = {action.name: action for action in _node_actions()}
"""The actions that take a node out of service or bring it back, by name, in the order of their buttons."""
OUTAGES: Final = {fault.name: fault.outage for fault in reversed(FAULTS) if fault.outage}
ENDING: Final = {outage.state: NODE_ACTIONS[BY_NAME[name].ended_by] for name, outage in OUTAGES.items()}
"""For each state in which a user has taken a node out of service, the action that brings the node back."""
OUT_STATES: Final = (*ENDING, "down")
"""The states of a node that is out of service.

A node is "down" if the site does not hear from it, and nobody has stopped it on purpose.
"""
STATES: Final = ("up", *OUT_STATES)
REPORTED_STATES: Final = ("up", *(state for state, action in ENDING.items() if not action.is_on_process))
"""The states that a node can report in its own status, because its process still runs in them."""


def actions_in(state: str) -> list[str]:
    """The actions that are offered for a node in ``state``."""
    offered = {"restart"} if state == "killed" else {"kill", "restart"}
    if state == "up":
        offered |= OUTAGES.keys()
    elif state in ENDING:
        offered.add(ENDING[state].name)
    return [name for name in NODE_ACTIONS if name in offered]


def names(where: str, *hits: str) -> tuple[str, ...]:
    """The names of the faults that can be caused in the given way.

    Args:
        where: the way to cause them, such as ``BY_HAND``.
        hits: if given, only faults with one of these target kinds are included.
    """
    return tuple(
        fault.name for fault in FAULTS if where in fault.where and (not hits or fault.target_kind in hits)
    )
