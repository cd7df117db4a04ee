"""Show the state of each cluster and node, and what to do.

It asks the nodes, and needs no site. The exit status is 0 if the bank is healthy, 1 if it is degraded, and
3 if a cluster has stopped.
"""

import argparse
import os
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus import project
from consensus.cli.common import command, target_bank, topology_edit
from consensus.client.admin_client import AdminClient
from consensus.client.errors import ClientError
from consensus.client.operations.replacement import lack_of_voters
from consensus.client.operations.survey import ClusterCondition, NodeState, Survey, survey
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId, majority
from consensus.supervisor.folder import FolderError, write_durably
from consensus.wording import numbered, printable

EXIT_STATUSES: Final = {"healthy": 0, "degraded": 1, "stopped": 3}
TITLES: Final = ("node", "address", "life", "role", "lag", "history", "note")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    target_bank.add_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    parser.add_argument("--output", type=Path, metavar="FILE", help="write the topology that the bank runs")


def main(options: dict[str, Any]) -> int:
    return command.run("status", _run(options))


async def _run(options: dict[str, Any]) -> int:
    command.require_writable("--output", options["output"])
    try:
        file, secret = target_bank.locate(options)
        async with AdminClient(file, secret) as admin:
            bank = await survey(admin)
            if options["output"]:
                file = topology_edit.read(options["topology"] or Path(options["bank"], "nodes.yaml"))
            present = await topology_edit.updated(file, admin, with_plans=False)
    except (FolderError, ClientError) as error:
        command.print_error("status", error)
        if options["json"]:
            command.print_json({"state": "stopped", "bank": "", "clusters": [], "advice": [str(error)]})
        return EXIT_STATUSES["stopped"]
    if bank.is_silent:
        advice = ["No node answers. Start the nodes, or check the addresses in the topology."]
    elif path := options["output"]:
        write_durably(path, topology_file.dump(present))
        dropped = topology_edit.lack(present, file)
        advice = [f"{path} has the topology that the nodes know. Give it to the hosts before a node starts."]
        advice += [f"It no longer plans {dropped}."] if dropped else []
        advice += _advice(bank, present, present, options)
    else:
        advice = list(_advice(bank, file, present, options))
    if options["json"]:
        clusters = msgspec.to_builtins(bank.clusters)
        command.print_json({"state": bank.state, "bank": bank.bank, "clusters": clusters, "advice": advice})
    else:
        verdict = f"The bank is {bank.state}. No site was checked."
        sys.stdout.writelines(f"{line}\n" for line in (*_table(bank), verdict, *advice))
    return EXIT_STATUSES[bank.state]


def _table(bank: Survey) -> Iterator[str]:
    rows = {0: TITLES} | {node.id: _row(node) for node in bank.nodes.values()}
    widths = [max(map(len, column)) for column in zip(*rows.values(), strict=True)]
    lines = {id: "  " + "  ".join(map(str.ljust, row, widths)).rstrip() for id, row in rows.items()}
    for cluster in bank.clusters:
        count = cluster.survives
        reserve = f", survives {count or 'no'} more failure{'s' * (count != 1)}"
        yield f"cluster {cluster.id}: {cluster.state}{'' if cluster.state == 'stopped' else reserve}"
        yield from (lines[0], *(lines[node.id] for node in cluster.nodes), "")


def _row(node: NodeState) -> tuple[str, ...]:
    if node.history is None or node.role == "unformed":
        history = ""
    elif node.history["filling"]:
        history = "filling"
    else:
        missing = node.history["missing_slots"]
        history = f"lacks {missing:,} slots" if missing else "whole"
    address, lag = f"{node.host}:{node.port}", "" if node.lag is None else f"{node.lag:,}"
    return str(node.id), address, str(node.life), node.role, lag, history, printable(node.note)


def _advice(bank: Survey, file: Topology, present: Topology, options: dict[str, Any]) -> Iterator[str]:
    where, nodes = command.bank_option(options), bank.nodes.values()
    if all(node.role in ("unformed", "down") for node in nodes) and not bank.bank:
        yield f"The bank is not formed. Once all nodes run: {project.command('init')} {where}"
        return
    if any(node.role == "sealed" for node in nodes):
        yield f"If no reset or restore is running, free the sealed nodes: {project.command('unseal')} {where}"
    if planned := bank.planned_in(file):
        source = options["topology"] or Path(options["bank"], "nodes.yaml")
        path, danger = project.shell_path(source), lack_of_voters(bank, planned)
        for id in sorted(planned):
            plan = f"The replacement of node {id} is only in {path}."
            if bank.nodes[id].is_intact:
                yield f"{plan} Node {id} is alive, and starting any node with that file evicts it."
            else:
                yield plan if danger else f"{plan} Start it on {file.nodes[id].host}."
        yield f"To undo all that {path} only plans: {topology_edit.update_command(source)}"
        if danger:
            yield f"Start no node with {path}, unless you mean to restore a backup: {danger}."
            return  # most other advice leads to the start of a node
    yield from _advice_for_down_nodes(bank, planned, options)
    for cluster in bank.clusters:
        yield from _advice_for_cluster(cluster, where)
    for node in nodes:
        if node.life > bank.topology.nodes[node.id].life:
            yield f"No node knows the address of node {node.id} since it was replaced. Start its replacement."
        if node.history and node.history["gives_way"]:
            yield f"The disk of node {node.id} is nearly full, so its history gives way. Free some space."
        if node.history and node.history["trouble"]:
            yield f"Check the disk of node {node.id}: {printable(node.history['trouble'])}."
    yield from _differences(bank, file, present, options)


def _advice_for_down_nodes(bank: Survey, planned: set[NodeId], options: dict[str, Any]) -> Iterator[str]:
    down, folder = defaultdict[str, list[int]](list), target_bank.folder_of(options)
    for node in bank.nodes.values():
        if node.role == "down" and node.id not in planned:
            down[node.host].append(node.id)
    for host, ids in down.items():
        if folder:
            yield f"Restart {numbered('node', ids)} on the Bank page, or see the logs in {folder / 'logs'}."
            continue
        yield f"Start {numbered('node', ids)} on {host}."
        is_pod = "KUBERNETES_SERVICE_HOST" in os.environ  # a pod keeps its address, and is never replaced
        if not is_pod and not lack_of_voters(bank, {*ids, *planned}):
            replace = f"{project.command('replace')} {' '.join(map(str, sorted(ids)))}"
            yield f"If that host is lost: {replace} {command.bank_option(options)} --host NEW"


def _advice_for_cluster(cluster: ClusterCondition, where: str) -> Iterator[str]:
    hopeful = [node for node in cluster.nodes if node.is_intact or node.role in ("down", "cut off")]
    if failed := [node.id for node in cluster.nodes if node.role == "failed"]:
        yield f"End the simulated failure of {numbered('node', failed)}, with Recover on the Bank page."
    if len(hopeful) < majority(len(cluster.nodes)):
        restore = f"{project.command('restore')} FILE {where}"
        yield f"Most nodes of cluster {cluster.id} lack their data. If that stays so, restore: {restore}"
    elif learners := [node.id for node in cluster.nodes if node.role != "down" and not node.is_intact]:
        yield f"Wait for {numbered('node', learners)} to vote. The note says what is missing."
    elif not cluster.leader and 2 * sum(node.votes for node in cluster.nodes) > len(cluster.nodes):
        yield f"Cluster {cluster.id} is electing a leader. If that lasts, check its network."


def _differences(bank: Survey, file: Topology, present: Topology, options: dict[str, Any]) -> Iterator[str]:
    where = command.bank_option(options)
    for cluster in bank.topology.retired:
        if cluster.id in present.cluster_by_id:
            retire = f"{project.command('retire')} {cluster.id} --into {cluster.retired_into} {where}"
            yield f"Keep the nodes of the retired cluster {cluster.id} until this has succeeded: {retire}"
    if not options["topology"]:
        return
    path = project.shell_path(options["topology"])
    for cluster in file.clusters:
        if cluster.id not in present.listed_by_id:
            init = f"{project.command('init')} {where}"
            yield f"Cluster {cluster.id} is only in {path}. Start its nodes, and form it: {init}"
    if lack := topology_edit.lack(file, present):
        yield f"{path} lacks {lack}. Update it: {topology_edit.update_command(options['topology'])}"
