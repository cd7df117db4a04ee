"""Every fault that can be injected, declared once.

Nodes, REST, pages, scenarios, ``manage.py verify`` and the simulator take names, arguments, bounds and
descriptions from here. To add a link fault, add a field to :class:`LinkFault` and implement its effect in
``consensus/node/faults.py``.
"""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal, NamedTuple, get_type_hints

import msgspec

PROCESS, NODE, LINK, DISK, CLOCK = "process", "node", "link", "disk", "clock"
SITE, NETWORK = "site", "network"
"""Fault targets. A ``node`` fault leaves the process running; ``site`` is the site's process or database."""
BY_HAND, SCENARIO, VERIFY, SIMULATION = "by hand", "scenario", "verify", "simulation"
"""The ways to cause a fault. "By hand" means on the site's pages, over REST or by operator commands."""
SPAN_MS_MAX: Final = 60_000.0
SKEW_MS_MAX: Final = 3_600_000.0


def _argument(
    label: str, about: str, state: str, usual: float = 0, most: float | None = None
) -> msgspec.Meta:
    """Describe a field of :class:`LinkFault`.

    Args:
        label: the text of the button that causes the fault.
        about: what happens, as a sentence.
        state: the description of the faulty link, shown after "link 1 → 2". ``{}`` stands for the value.
        usual: the value that forms suggest and ``verify`` uses.
        most: upper bound. 1 marks a fraction, which is displayed and entered as a percentage.
    """
    extra = {"state": state, "usual": usual}
    bounds: dict[str, Any] = {} if most is None else {"ge": 0, "le": most}
    return msgspec.Meta(title=label, description=about, extra=extra, **bounds)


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
        field: dict[str, Any] = {name: argument.usual if argument.most else True}
        return cls(**field)

    def arguments(self) -> dict[str, Any]:
        """The fields that are set, for the operator command ``link``."""
        return {field.name: value for field in LINK_ARGUMENTS if (value := getattr(self, field.name))}

    def __str__(self) -> str:
        """The state of the link: ``delayed by 20 ms, loses 25 % of messages``; ``healed`` without a fault."""
        descriptions = [
            argument.state.format(f"{getattr(self, argument.name) * argument.scale:g}")
            for argument in LINK_ARGUMENTS
            if getattr(self, argument.name)
        ]
        if self.cut:
            return "cut"
        return ", ".join(descriptions) or "healed"


class Argument(NamedTuple):
    """A field of :class:`LinkFault`, for forms and schemas; see :func:`_argument`."""

    name: str
    label: str
    about: str
    state: str
    usual: float
    most: float | None
    """The upper bound, or None for a boolean argument."""

    @property
    def scale(self) -> int:
        """Factor that converts the value to the displayed number."""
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
        """The text after the number: ``ms``, ``% of messages``."""
        return self.state.partition("{}")[2].strip()


def _arguments() -> tuple[Argument, ...]:
    arguments = []
    for name, hint in get_type_hints(LinkFault, include_extras=True).items():
        (meta,) = hint.__metadata__
        arguments.append(Argument(name, meta.title, meta.description, **meta.extra, most=meta.le))
    return tuple(arguments)


LINK_ARGUMENTS: Final = _arguments()


class Tampering(msgspec.Struct, forbid_unknown_fields=True):
    """Faults of a node's disk and clock. Only nodes that ``manage.py verify`` starts accept them."""

    disk: Literal["", "stall", "fail", "full"] | None = None
    span_ms: Annotated[float, msgspec.Meta(ge=0, le=SPAN_MS_MAX)] = 0.0
    skew_ms: Annotated[float, msgspec.Meta(ge=-SKEW_MS_MAX, le=SKEW_MS_MAX)] | None = None


class Fault(NamedTuple):
    """A kind of fault.

    Attributes:
        name: the name used in commands, REST, scenario files and simulator schedules.
        target_kind: the kind of target.
        where: where it can be caused.
        about: what happens, as a sentence.
        ended_by: the action that ends the fault, if users or scenarios end it.
    """

    name: str
    target_kind: str
    where: tuple[str, ...]
    about: str
    ended_by: str = ""


FAULTS: Final = (
    Fault("kill", PROCESS, (BY_HAND, SCENARIO, VERIFY), "SIGKILL; it stays down until `restart`.", "restart"),
    Fault("crash", PROCESS, (SIMULATION,), "A node loses power, and with it what its disk had not synced."),
    Fault("crash_leader", PROCESS, (SIMULATION,), "The leader of the node's cluster loses power."),
    Fault("crash_all", PROCESS, (SIMULATION,), "All nodes of the node's cluster lose power."),
    Fault("pause", PROCESS, (BY_HAND, VERIFY, SIMULATION), "SIGSTOP; `resume` continues it.", "resume"),
    Fault("pause_leader", PROCESS, (SIMULATION,), "The leader of the node's cluster is paused."),
    Fault(
        "fail",
        NODE,
        (BY_HAND, SCENARIO, VERIFY, SIMULATION),
        "It acts disconnected from peers and clients, its timers stand still, it keeps its state.",
        "recover",
    ),
    Fault("fail_leader", NODE, (SIMULATION,), "The leader of the node's cluster acts disconnected."),
    Fault("partition", LINK, (VERIFY,), "Links of a node are faulty, in one direction or both."),
    Fault("link", LINK, (BY_HAND, SCENARIO), "Messages are stopped, late or lost on their way.", "heal"),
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
)
"""The simulator picks kinds by index, so reordering them changes the run that each seed produces."""
BY_NAME: Final = {fault.name: fault for fault in FAULTS}


def names(where: str, *hits: str) -> tuple[str, ...]:
    """Names of the faults that can be caused at ``where``; ``hits``, if given, filters them by target."""
    return tuple(
        fault.name for fault in FAULTS if where in fault.where and (not hits or fault.target_kind in hits)
    )
