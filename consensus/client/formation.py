"""Forms a new bank, or the clusters that were added to one, for ``paxos-bank init``.

A node without data cannot tell whether it is new or has lost its disk. If it had lost its disk and voted like
a new node, the cluster could forget a chosen value. So it waits until :mod:`~consensus.client.sealing` has
found every member of its cluster empty. Formation can be interrupted at any point and repeated.
"""

from typing import Final

from consensus import project
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.sealing import Answers, NoQuorumError, Sealing, UnconfirmedError
from consensus.protocol import seals, topology_hosts
from consensus.protocol.topology import Cluster, Topology
from consensus.wording import numbered

REPLY_TIMEOUT_S: Final = 10.0


class FormationError(Exception):
    """The bank was not formed; the message says why and what to do."""


class NodesMissingError(FormationError):
    """Some nodes have not answered. ``nodes`` names them in words."""

    def __init__(self, nodes: str, message: str) -> None:
        super().__init__(message)
        self.nodes = nodes


async def form(topology: Topology, secret: str) -> bool:
    """Form the bank, or the clusters that were added to it. Returns False if they exist already.

    Raises:
        FormationError: a node does not answer, has another topology, or was restarted during formation; or a
            cluster has lost all its data.
    """
    if not topology.init:
        raise FormationError(
            "the topology has no `init: true`, so its nodes start on their own, with --bootstrap"
        )
    async with AdminClient(topology, secret) as admin:
        try:
            return await _form(topology, Sealing(topology, admin.call, _title(), REPLY_TIMEOUT_S))
        except NoQuorumError as error:
            raise NodesMissingError(numbered("node", error.nodes), str(error)) from error
        except UnconfirmedError as error:
            raise NodesMissingError("the nodes to confirm", str(error)) from error
        except OperatorError as error:
            raise FormationError(str(error)) from error


def _title() -> str:
    return f"`{project.command('init')}`"


async def _form(topology: Topology, sealing: Sealing) -> bool:
    answers = await sealing.ask()
    exists = any(answer.incarnation for answer in answers.values())
    clusters = _added_clusters(topology, answers) if exists else list(topology.clusters)
    if not clusters:
        return False
    sealing.require_quorums(answers, clusters)
    fingerprint = topology_hosts.fingerprint(topology)
    if others := [node for each in clusters for node in each.members if answers[node].members != fingerprint]:
        raise FormationError(
            f"{numbered('node', others)} started with another topology; copy the same file to "
            "every host and restart these nodes"
        )
    if not exists:
        await sealing.begin(answers, seals.next_number(answers.values()))
        return True
    # Any cluster that began with accounts has taken part in every reset, so its quorum knows the latest.
    witnesses = [each for each in topology.first_clusters if seals.is_quorum(each.members, answers)]
    sealing.require_quorums(answers, witnesses or topology.first_clusters)
    number = seals.number_to_join(answers.values())
    if number is None:
        raise FormationError(
            f"a reset or a restore has sealed nodes; if it has ended, run `{project.command('unseal')}` first"
        )
    await sealing.begin(answers, number, joining=clusters)
    return True


def _added_clusters(topology: Topology, answers: Answers) -> list[Cluster]:
    """The clusters that are new to an existing bank: those in which no node is known to have data.

    Raises:
        FormationError: a cluster without data owns accounts, which means that it has lost its data.
    """
    with_accounts = {cluster.id for cluster in topology.clusters if not cluster.begins_empty}
    with_accounts.update(*(answer.destinations for answer in answers.values()))
    added_clusters = []
    for cluster in topology.clusters:
        own = [answers[node] for node in cluster.members if node in answers]
        if any(answer.incarnation for answer in own):
            continue
        if cluster.id not in with_accounts:
            added_clusters.append(cluster)
        elif own and not all(answer.seals for answer in own):  # sealed nodes are about to follow the others
            raise FormationError(
                f"the nodes of cluster {cluster.id} have no data, but the bank exists: restore a backup"
            )
    return added_clusters
