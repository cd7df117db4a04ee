"""Runs the commands of a transcript on a cluster of three replicas, and prints what each command causes.

Nothing happens without a command: messages wait for ``deliver``, journal records for ``persist``, and timers
for ``tick``. The only exception is a timer that is already due, which fires right after the command. The
replicas' disks and the checker of the Paxos invariants come from the simulator.

In the output, an unindented line is an input to a node. The indented lines below it are that input's effects.

Commands, with example arguments. The first number is a node, and ``1->2`` is the link from node 1 to node 2:

  cluster [limit=n …]    create a cluster; n1 leads in ballot (1,1), and accounts 1 to 10 hold 100 each
  start [limit=n …]      ``cluster``, then open the session of the client alice (slot 1) and settle for 25 ms
  tick 25ms              advance the clock, and fire the timers that come due
  deliver 1->2 [Type]    deliver the messages on a link, or only those of one type; also ``deliver all``
  drop 1->2 [Type]       like ``deliver``, but lose the messages
  replay 1->2 Type       deliver a dropped message after all; repeat the command to deliver a duplicate
  persist 1              sync a node's journal; also ``persist all``
  open 1                 alice opens her session at a node
  submit 1 tx=1 1->2:5   alice submits transaction 1: account 1 pays 5 to account 2; more ``tx=…`` may follow
  read 1 3               alice asks node 1 for the balance of account 3
  crash 1, restart 1     crash a node, or restart it
  lose 1                 crash a node and lose its disk
  fail 1, recover 1      freeze a node, so that it keeps its state but sends and receives nothing; unfreeze it
  checkpoint 1           write the checkpoint that is due
  cut 1, heal            make a node's links lose all messages, or repair all links
  settle [25ms]          do all pending work, including what comes due in the given time; prints a summary
  state                  print one line per node
"""

import re
from collections.abc import Callable
from typing import Final

from consensus.core.replica.inspect import status
from consensus.core.step_io import CheckpointDone, Persisted, Receive, Requests
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Open, Read, ReadItem, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.topology import Limits
from consensus.protocol.types import Ballot, NodeId
from consensus.simulation.manual_cluster import Flight, Note
from tests.simulation.scripted_cluster import ScriptedCluster
from tests.transcripts import shortform

ALICE: Final = b"alice".ljust(16, b".")
START_US: Final = 1_000_000
"""The cluster's clock at its start; transcripts count from there."""
WAKES_MAX: Final = 1_000
"""The maximum number of timer wake-ups in one call of ``_advance_clock_to``."""
SUMMARY_EVENT_KINDS: Final = ("paxos.leader", "timer.fire", "node.fail", "node.recover")
"""Events that ``settle`` shows."""
EFFECT_ORDER: Final = ("event", "capture", "persist", "send", "reply")
"""The order in which the effects of one input are printed. A "capture" is a checkpoint that is due."""
NODE_COMMANDS: Final[dict[str, Callable[[ScriptedCluster, NodeId], None]]] = {
    "crash": ScriptedCluster.crash,
    "lose": ScriptedCluster.lose_disk,
    "fail": ScriptedCluster.fail,
    "recover": ScriptedCluster.recover,
    "cut": ScriptedCluster.isolate,
}
"""Commands that only call one method of the cluster, with a node as its argument."""


class CommandError(Exception):
    """A command that the driver does not understand."""


class Driver:
    """One cluster and its clock. :meth:`run` executes one command and returns its output lines."""

    def __init__(self) -> None:
        self._cluster: ScriptedCluster | None = None
        self._output: list[str] = []
        self._input_line = ""
        self._is_timer_input = False
        self._effects: list[tuple[int, str]] = []
        self._is_summarizing = False
        self._read_count = 0
        self._commands: dict[str, Callable[[list[str]], None]] = {
            name.removeprefix("do_"): getattr(self, name) for name in dir(self) if name.startswith("do_")
        }

    def run(self, line: str) -> list[str]:
        """Execute one command.

        Raises:
            CommandError: the command is unknown, or its arguments are invalid.
        """
        name, *args = line.split()
        if name not in self._commands and name not in NODE_COMMANDS:
            raise CommandError(
                f"no command {name!r}; there are: {', '.join([*self._commands, *NODE_COMMANDS])}"
            )
        self._output = []
        try:
            if name in NODE_COMMANDS:
                NODE_COMMANDS[name](self.cluster, self._parse_node(args))
            else:
                self._commands[name](args)
        except (ValueError, IndexError, KeyError) as error:
            raise CommandError(f"{line!r}: {error!r}") from error
        self._fire_due_timers()
        self._flush_step()
        return self._output

    @property
    def cluster(self) -> ScriptedCluster:
        if self._cluster is None:
            raise CommandError("a transcript begins with the command: cluster")
        return self._cluster

    # --- output ----------------------------------------------------------------------

    def _on_note(self, note: Note) -> None:
        """Collect one input or effect that the cluster reports. ``note.what`` is its content."""
        kind = note.kind
        if kind == "input":
            self._flush_step()
            self._input_line, self._is_timer_input = self._describe_input(note)
        elif kind == "event" and (not self._is_summarizing or note.what.kind in SUMMARY_EVENT_KINDS):
            self._add_effect(note, shortform.format_event(note.node, note.what))
        elif kind == "reply":
            self._add_effect(note, f"tells client: {shortform.format_message(note.what.message)}")
        elif self._is_summarizing:
            return
        elif kind == "persist":
            self._add_effect(note, f"journal: {shortform.format_message(note.what)}")
        elif kind == "send":
            recipients = ", ".join(f"n{node}" for node in note.what.to)
            self._add_effect(note, f"-> {recipients}: {shortform.format_message(note.what.message)}")
        elif kind == "capture":
            self._add_effect(note, f"checkpoint due: slot {note.what.slot}")

    def _add_effect(self, note: Note, text: str) -> None:
        if text:
            line = f"n{note.node} {text}" if self._is_summarizing else f"  {text}"
            self._effects.append((EFFECT_ORDER.index(note.kind), line))

    def _flush_step(self) -> None:
        """Output the current input, followed by its effects in ``EFFECT_ORDER``."""
        is_idle_wake_up = self._is_timer_input and not self._effects
        if self._input_line and not self._is_summarizing and not is_idle_wake_up:
            self._output.append(self._input_line)
        self._output.extend(text for _, text in sorted(self._effects, key=lambda effect: effect[0]))
        self._input_line, self._effects = "", []

    def _describe_input(self, note: Note) -> tuple[str, bool]:
        """Return the output line for an input, and whether the input is a timer wake-up."""
        node_input, node = note.what, f"n{note.node}"
        if isinstance(node_input, Receive):
            return (
                f"{node} <- n{node_input.sender}: {shortform.format_message(node_input.messages[0])}",
                False,
            )
        if isinstance(node_input, Requests):
            return f"{node} <- client: {shortform.format_message(node_input.messages[0])}", False
        if isinstance(node_input, Persisted):
            return f"{node} synced", False
        if isinstance(node_input, CheckpointDone):
            return f"{node} checkpoint durable: slot {node_input.slot}", False
        return f"{node} at {(self.cluster.now_us - START_US) / 1000:g} ms", True

    # --- time --------------------------------------------------------------------------

    def _fire_due_timers(self) -> None:
        if self._cluster is not None:
            self._advance_clock_to(self.cluster.now_us)

    def _advance_clock_to(self, end_us: int) -> None:
        """Advance the clock to ``end_us``, and wake each node when its timer comes due."""
        cluster = self.cluster
        for _ in range(WAKES_MAX):
            due_timers = [
                (node.replica.wake_at_us, node_id)
                for node_id, node in cluster.nodes.items()
                if node.replica is not None and node.replica.wake_at_us <= end_us
            ]
            if not due_timers:
                cluster.now_us = end_us
                return
            at_us, node_id = min(due_timers)
            cluster.now_us = max(cluster.now_us, at_us)
            cluster.wake(node_id)
        raise CommandError("the replicas' timers keep firing")

    def do_tick(self, args: list[str]) -> None:
        self._advance_clock_to(self.cluster.now_us + _parse_duration_us(args[0]))

    def do_settle(self, args: list[str]) -> None:
        self._is_summarizing = True
        try:
            self.cluster.run(_parse_duration_us(args[0]) / 1000 if args else 0)
        finally:
            self._flush_step()
            self._is_summarizing = False

    # --- links and disks ---------------------------------------------------------------

    def do_deliver(self, args: list[str]) -> None:
        for flight in self._select_flights(args):
            self.cluster.in_flight.remove(flight)
            self.cluster.arrive(flight)
            self._fire_due_timers()

    def do_drop(self, args: list[str]) -> None:
        for flight in self._select_flights(args):
            self.cluster.in_flight.remove(flight)
            self.cluster.dropped.append(flight)
            self._output.append(f"lost {_format_flight(flight)}")

    def do_replay(self, args: list[str]) -> None:
        source, target = _parse_link(args[0])
        matching_flights = [
            flight
            for flight in self.cluster.dropped
            if (flight.source, flight.target) == (source, target) and type(flight.message).__name__ == args[1]
        ]
        self.cluster.arrive(matching_flights[0])

    def _select_flights(self, args: list[str]) -> list[Flight]:
        """The messages in flight that match the arguments: a link or "all", and optionally a type."""
        flights = list(self.cluster.in_flight)
        if args[0] != "all":
            link = _parse_link(args[0])
            flights = [flight for flight in flights if (flight.source, flight.target) == link]
        return [flight for flight in flights if len(args) < 2 or type(flight.message).__name__ == args[1]]

    def do_persist(self, args: list[str]) -> None:
        for node in list(self.cluster.nodes) if args[0] == "all" else [self._parse_node(args)]:
            if self.cluster.nodes[node].up:
                self.cluster.sync(node)

    def do_checkpoint(self, args: list[str]) -> None:
        while self.cluster.checkpoint(self._parse_node(args)):
            pass

    def do_heal(self, args: list[str]) -> None:
        self.cluster.heal()

    # --- nodes ---------------------------------------------------------------------------

    def do_cluster(self, args: list[str]) -> None:
        limits = {name: int(value) for name, _, value in (arg.partition("=") for arg in args)}
        cluster = self._cluster = ScriptedCluster(limits=Limits(**limits))
        cluster.watch = self._on_note
        for node in cluster.nodes:
            cluster.replica(node).trace_level = 1
        for flight in cluster.in_flight:
            self._output.append(_format_flight(flight))

    def do_start(self, args: list[str]) -> None:
        self.do_cluster(args)
        self.do_open(["1"])
        self.do_settle(["25ms"])
        self._output = []
        self.do_state(args)

    def do_restart(self, args: list[str]) -> None:
        node = self._parse_node(args)
        self.cluster.restart(node)
        self.cluster.replica(node).trace_level = 1

    def do_state(self, args: list[str]) -> None:
        for node_id, node in self.cluster.nodes.items():
            if node.replica is None:
                self._output.append(f"n{node_id} down")
                continue
            node_status = status(node.replica)
            changed_accounts = [
                account for account in node.replica.machine.state.accounts.values() if account.version
            ]
            changed_accounts.sort(key=lambda account: account.id)
            balances = ", ".join(f"{account.id}:{account.balance}" for account in changed_accounts)
            self._output.append(
                f"n{node_id} {node_status['role']} {node_status['state']}"
                f" promised={Ballot(*node_status['ballot'])}"
                f" chosen={node_status['watermark']} applied={node_status['applied']}"
                f" balances=[{balances}]"
            )

    def _parse_node(self, args: list[str]) -> NodeId:
        node = int(args[0])
        if node not in self.cluster.nodes:
            raise CommandError(f"no node {node}")
        return node

    # --- clients -------------------------------------------------------------------------

    def do_open(self, args: list[str]) -> None:
        self._send_request(args, Open(ALICE))

    def do_submit(self, args: list[str]) -> None:
        items: list[Item] = []
        for tx_arg, transfer_arg in zip(args[1::2], args[2::2], strict=True):
            sender, receiver, amount = map(int, re.split("->|:", transfer_arg))
            number = int(tx_arg.removeprefix("tx="))
            items.append(Item(number, (sender, -amount, receiver, amount)))
        self._send_request(args, Submit(ALICE, 0, items))

    def do_read(self, args: list[str]) -> None:
        self._read_count += 1
        self._send_request(args, Read([ReadItem(self._read_count, tuple(map(int, args[1:])))]))

    def _send_request(self, args: list[str], message: Message) -> None:
        self.cluster.request(self._parse_node(args), message)


def _parse_link(text: str) -> tuple[NodeId, NodeId]:
    source, target = text.split("->")
    return int(source), int(target)


def _format_flight(flight: Flight) -> str:
    return f"n{flight.source} -> n{flight.target}: {shortform.format_message(flight.message)}"


def _parse_duration_us(text: str) -> int:
    """Convert a duration such as ``25ms`` to microseconds."""
    return int(float(text.removesuffix("ms")) * 1000)
