"""Describes a finished test set in words, for its page."""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from django.template.defaultfilters import pluralize

from consensus.course.testset.agreement import Requirement
from consensus.course.testset.commands import Command
from consensus.course.testset.report import SetReport
from consensus.protocol.topology import Topology

NAMED_MAX: Final = 6


class Outline(NamedTuple):
    """A summary of a test set. It shows the moment at which the most clusters had no majority.

    If there are several such moments, it shows the one with the most nodes ``down``.
    """

    clusters: list[tuple[int, ...]]
    down: set[int]
    hardship: str
    tally: str


def moments_of(report: SetReport) -> list[set[int]]:
    """The set of nodes that are up before each command of a test set, and after the last one."""
    moments = [set(report.live)]
    for result in report.commands:
        up = moments[-1]
        if result.kind in ("fail", "recover") and result.outcome == "ok":
            up = up - {result.node} if result.kind == "fail" else up | {result.node}
        moments.append(up)
    return moments


def outline(report: SetReport, topology: Topology) -> Outline:
    up = max(reversed(moments_of(report)), key=lambda live: (len(_stalled(topology, live)), -len(live)))
    down = set(topology.nodes) - up
    hardship = f"{len(down)} node{pluralize(len(down))} down" if down else "all nodes up"
    clusters = [cluster.members for cluster in topology.clusters]
    return Outline(clusters, down, "a majority lost" if _stalled(topology, up) else hardship, tally(report))


def _stalled(topology: Topology, up: set[int]) -> list[int]:
    return [cluster.id for cluster in topology.clusters if not cluster.has_majority(up)]


def story(commands: Iterable[Command], report: SetReport, topology: Topology) -> Iterator[str]:
    """Yield a phrase for the nodes that are down at the start of a set, and then one for each command.

    A phrase also says if a cluster loses or regains its majority.
    """
    up = set(report.live)
    before = _stalled(topology, up)
    names = [f"n{node}" for node in topology.nodes if node not in up]
    absent = ", ".join(names) if len(names) <= NAMED_MAX else f"{len(names)} of {len(topology.nodes)} nodes"
    if names and not before:
        absent += "; each cluster still has a majority"
    yield absent + "".join(f"; cluster {cluster} has no majority" for cluster in before)
    for command, result in zip(commands, report.commands, strict=True):
        words = in_words(command)
        if command.is_fault and result.outcome == "ok":
            (up.discard if command.kind == "fail" else up.add)(command.node or result.node)
            now = _stalled(topology, up)
            for cluster in set(before) ^ set(now):
                words += f": cluster {cluster} has {'no majority' if cluster in now else 'a majority again'}"
            before = now
        yield words


def in_words(command: Command) -> str:
    """A test set's command as a phrase, such as "n3 fails" or "1 pays 5 to 2".

    A command in the format for a single cluster, such as one with letters for accounts, is returned as the
    file has it.
    """
    if command.implies_one_cluster:
        return command.text
    if command.is_fault:
        return f"n{command.node} {command.kind}s"
    if command.kind == "read":
        return f"read {command.accounts[0]}"
    return f"{command.accounts[0]} pays {command.amount} to {command.accounts[1]}"


def tally(report: SetReport) -> str:
    """How the transfers and the failed reads ended, as in "2 committed, 1 unanswered, 1 read refused"."""
    transfers = Counter(command.outcome for command in report.commands if command.kind == "transfer")
    reads = Counter(command.outcome for command in report.commands if command.kind == "read")
    del reads["ok"]
    parts = [f"{count:,} {outcome}" for outcome, count in transfers.most_common()]
    parts += [f"{count:,} read{pluralize(count)} {outcome}" for outcome, count in reads.most_common()]
    return ", ".join(parts).replace("unknown", "unanswered") or "no transfers"


def demand(command: Command, required: Requirement, topology: Topology, up: set[int]) -> tuple[str, str]:
    """What the course's rules require of a transfer or a read, and why."""
    owners = {owner.id: owner for account in command.accounts if (owner := topology.initial_owner(account))}
    down = [f"n{node}" for owner in owners.values() for node in owner.members if node not in up]
    absent = f"{', '.join(down)} {pluralize(len(down), 'has,have')} failed"
    if required.outcome == "none":
        words = "must not commit" if command.kind == "transfer" else "must fail"
        stalled = owners.keys() & _stalled(topology, up)
        return (
            words,
            f"{absent}: cluster {min(stalled)} has no majority."
            if stalled
            else "It is invalid, or finds no majority.",
        )
    if required.outcome == "aborted":
        return "must abort", "The payer has too little money."
    words = "must commit" if command.kind == "transfer" else f"must be {required.balance}"
    return words, f"{absent}, but a majority is left." if down else "All of its nodes are up."
