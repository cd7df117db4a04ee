"""Starts a new bank, or clusters that were added to its topology file, for ``paxos-bank init``.

A node without data cannot tell whether it is new or has lost its disk. If it had lost its disk and voted like
a new node, the cluster could forget a chosen value. So it waits for a seal. The nodes of a new bank are
sealed only if all are empty. An added cluster is sealed only while the bank's list of clusters lacks it
(docs/protocol/cluster-list.md):

1. *Seal* its nodes, which gives them the bank's identity.
2. Have the registrar log ``Enrol``, which names that seal.
3. Once a quorum of the registrar has stored the addition, *begin* the nodes that hold the seal.

The nodes' answers say which step is next, so formation can be interrupted at any point and repeated.
"""

import asyncio
import secrets
import time
from collections.abc import Callable, Collection, Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from consensus import project
from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.errors import OperatorError
from consensus.client.sealing import Answers, NoQuorumError, Sealing, UnconfirmedError
from consensus.protocol import seals, topology_hosts
from consensus.protocol.cluster_list import is_unused, merged
from consensus.protocol.seals import Seal
from consensus.protocol.topology import Cluster, Topology
from consensus.wording import numbered

POLL_S: Final = 0.05
RETRY_S: Final = 1.0
LEADER_WAIT_S: Final = 30.0
REPLY_TIMEOUT_S: Final = 10.0


async def form(
    topology: Topology, secret: str, wait_s: float = 0.0, report: Callable[[str], None] = lambda _: None
) -> bool:
    """Form the bank, or the clusters that were added to it. Returns False if they exist already.

    It waits up to ``wait_s`` for missing nodes, and tells ``report`` which.

    Raises:
        OperatorError: a node does not answer, has another topology, or was restarted during formation; or a
            cluster has lost all its data.
    """
    if not topology.init:
        raise OperatorError(
            "the topology has no `init: true`, so its nodes start on their own, with --bootstrap"
        )
    deadline, reported = time.monotonic() + wait_s, ""
    while True:
        try:
            async with AdminClient(topology, secret) as admin:
                return await _form(topology, Sealing(topology, admin.call, _title(), REPLY_TIMEOUT_S))
        except (NoQuorumError, UnconfirmedError) as error:
            if time.monotonic() >= deadline:
                raise
            awaited = numbered("node", error.nodes) if isinstance(error, NoQuorumError) else "a confirmation"
        if awaited != reported:
            report(f"waiting for {(reported := awaited)}")
        await asyncio.sleep(RETRY_S)


async def wait_for_leaders(topology: Topology, secret: str, clusters: Collection[Cluster]) -> Topology:
    """Wait until each of ``clusters`` has a leader, and return the bank's topology."""
    until_s = time.monotonic() + LEADER_WAIT_S
    async with AdminClient(topology, secret) as admin:
        while time.monotonic() < until_s:
            leaders = leaders_in(await admin.statuses())
            if all(admin.topology.heir_of(cluster.id) in leaders for cluster in clusters):
                return admin.topology
            await asyncio.sleep(POLL_S)
    raise TimeoutError(
        f"the bank is formed, but a cluster has had no leader for {LEADER_WAIT_S:g} s; "
        "the nodes' logs have the reason"
    )


def _title() -> str:
    return f"`{project.command('init')}`"


async def _form(file: Topology, sealing: Sealing) -> bool:
    answers = await sealing.ask()
    if sealing.topology is file and not any(answer.incarnation for answer in answers.values()):
        sealing.require_quorums(answers)
        _require_same_file(file, file.clusters, answers)
        await sealing.begin(answers, seals.next_number(answers.values()))
        return True
    is_changed = False
    while cluster := _unformed_cluster(file, sealing, answers):
        since_s: dict[str, float] = {}
        is_changed = True
        while _unformed_cluster(file, sealing, answers) == cluster:
            awaited = await _take_next_step(file, cluster, sealing, answers)
            if time.monotonic() - since_s.setdefault(awaited, time.monotonic()) > REPLY_TIMEOUT_S:
                raise UnconfirmedError(
                    f"cluster {cluster.id} waits for {awaited}; start what is missing, and repeat this"
                )
            await asyncio.sleep(POLL_S)
            answers = await sealing.ask()
    return is_changed


def _require_same_file(file: Topology, clusters: Iterable[Cluster], answers: Answers) -> None:
    fingerprint = topology_hosts.fingerprint(file)
    if others := [node for each in clusters for node in each.members if answers[node].members != fingerprint]:
        raise OperatorError(
            f"{numbered('node', others)} started with another topology; copy the same file to "
            "every host and restart these nodes"
        )


def _unformed_cluster(file: Topology, sealing: Sealing, answers: Answers) -> Cluster | None:
    """The next cluster that has yet to be started; None if there is none.

    Clusters that the bank has already listed come before those that are only in the topology ``file``.

    Raises:
        OperatorError: a cluster has lost its data, or the file gives an id that the bank has used.
    """
    bank = sealing.topology
    for cluster in bank.clusters:
        own = [answers[node] for node in cluster.members if node in answers]
        if any(answer.incarnation for answer in own) or not (own or cluster.enrolled_by):
            continue
        sealing.require_quorums(answers, [cluster])
        if 2 * sum(bool(answer.seal(cluster.enrolled_by)) for answer in own) > len(own):
            return cluster
        if not any(not seal.joins for answer in own for seal in answer.seals):  # they would follow the others
            raise OperatorError(
                f"the nodes of cluster {cluster.id} have no data, but the bank exists: restore a backup. If "
                "that cluster has never had an account, stop paying and take a new backup first"
            )
    for cluster in file.clusters:
        if is_unused(cluster, bank.listed):
            return cluster
        if cluster.members != bank.listed_by_id.get(cluster.id, replace(cluster, nodes=())).members:
            raise OperatorError(
                f"the bank has used the id of cluster {cluster.id}, or that of one of its nodes. In the "
                f"file, give it an id above {max(bank.listed_by_id)}, and its nodes ids above "
                f"{max(bank.listed_nodes)}"
            )
    return None


async def _take_next_step(file: Topology, cluster: Cluster, sealing: Sealing, answers: Answers) -> str:
    """Take the next step of adding ``cluster``. Returns what must be awaited afterwards, in words."""
    registrar = sealing.topology.registrar
    sealing.require_quorums(answers, [registrar, cluster])
    # ``unseal`` asks only the nodes that the bank lists.
    standings = [answers[node] for node in sealing.topology.nodes if node in answers]
    number = max(own.incarnation for own in standings)
    if any(not seal.joins for own in standings for seal in own.seals):  # that command starts all clusters
        raise OperatorError(
            f"a reset or a restore has sealed nodes; if it has ended, run `{project.command('unseal')}` first"
        )
    if cluster.enrolled_by:
        if not seals.counts(cluster, registrar.members, answers):
            return f"a majority of cluster {registrar.id} to store it"
        await sealing.send("begin", {node: {"id": cluster.enrolled_by} for node in cluster.members})
        return "its nodes to begin"
    sealed = {node for node, answer in answers.items() if not all(seal.joins for seal in answer.seals)}
    if used := [node for node in cluster.members if answers[node].incarnation or node in sealed]:
        raise OperatorError(f"the bank does not list cluster {cluster.id}; empty {numbered('node', used)}")
    _require_same_file(file, [cluster], answers)
    for seal in answers[cluster.first_leader].seals:
        enrolled = replace(cluster.shared, enrolled_by=seal.id)
        if (
            seal.number == number
            and enrolled in seal.listed
            and all(answers[n].seal(seal.id) for n in cluster.members)
        ):
            enrolment = {"incarnation": number, "cluster": msgspec.to_builtins(enrolled)}
            await sealing.send("enrol", {node: enrolment for node in registrar.members if node in answers})
            return f"a leader of cluster {registrar.id}"
    if not (identity := max(answer.bank for answer in answers.values())):
        return "all nodes of the bank to agree on its identity"
    id = secrets.token_hex(8)
    listed = merged(sealing.topology.listed, [replace(cluster, enrolled_by=id)])
    seal = Seal(number, id, _title(), joins=True, clusters=(cluster.id,), listed=listed, bank=identity)
    await sealing.put_seal(seal, {node: answers[node] for node in cluster.members})
    return "its nodes to take their seal"
