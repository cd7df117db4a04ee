"""The names that modules and their members had in earlier releases, and the names that they have now.

:mod:`consensus.renamed` keeps the old names working. Add a line here whenever you rename something public.
"""

from typing import Final

MODULES: Final = {
    "bankweb.identity.audit": "bankweb.identity.action_log",
    "bankweb.ledger.doubts": "bankweb.ledger.resolver",
    "bankweb.ledger.kept": "bankweb.ledger.history",
    "bankweb.observatory.relief": "bankweb.observatory.backpressure",
    "bankweb.orchestration.beginnings": "bankweb.orchestration.startup",
    "bankweb.orchestration.hub": "bankweb.orchestration.node_connections",
    "bankweb.testsets.private": "bankweb.testsets.temporary_bank",
    "bankweb.testsets.shown": "bankweb.testsets.live_bank",
    "consensus.bank": "consensus.core.bank",
    "consensus.bank.cross": "consensus.core.bank.twophase_state",
    "consensus.bank.crossrows": "consensus.core.bank.twophase_rows",
    "consensus.bank.movement": "consensus.core.bank.migration_rules",
    "consensus.bank.moves": "consensus.core.bank.migration_state",
    "consensus.checker": "consensus.verification.checker",
    "consensus.cli.served": "consensus.cli.served_bank",
    "consensus.cli.shell.teller": "consensus.cli.shell.backend",
    "consensus.cli.site_stage": "consensus.cli.site_target",
    "consensus.client.fleet": "consensus.client.admin_client",
    "consensus.client.lane": "consensus.client.cluster_channel",
    "consensus.client.seen": "consensus.client.seen_versions",
    "consensus.cluster": "consensus.supervisor",
    "consensus.cluster.charge": "consensus.supervisor.supervised_process",
    "consensus.cluster.cut": "consensus.supervisor.consistent_cut",
    "consensus.cluster.lifeline": "consensus.supervisor.process_lifetime",
    "consensus.cluster.mover": "consensus.redistribution.mover",
    "consensus.cluster.plans": "consensus.redistribution.plans",
    "consensus.cluster.private": "consensus.supervisor.temporary_bank",
    "consensus.cluster.reshard": "consensus.redistribution.reshard",
    "consensus.cluster.steering": "consensus.supervisor.control_socket",
    "consensus.codec": "consensus.protocol.codec",
    "consensus.effects": "consensus.core.step_io",
    "consensus.messages": "consensus.protocol.messages",
    "consensus.migration": "consensus.core.migration",
    "consensus.nemesis": "consensus.verification.nemesis",
    "consensus.net.redial": "consensus.net.reconnect",
    "consensus.node.access": "consensus.node.access_stats",
    "consensus.node.late": "consensus.node.slow_replies",
    "consensus.paxos": "consensus.core.paxos",
    "consensus.paxos.traced": "consensus.core.paxos.traced_slots",
    "consensus.replica": "consensus.core.replica",
    "consensus.replica.door": "consensus.core.replica.replica",
    "consensus.report": "consensus.course.report",
    "consensus.scenarios.film": "consensus.scenarios.recording",
    "consensus.scenarios.stage": "consensus.scenarios.target_bank",
    "consensus.sharding": "consensus.redistribution.partitioner",
    "consensus.sharding.abreast": "consensus.redistribution.partitioner.parallel",
    "consensus.shards": "consensus.protocol.shard_map",
    "consensus.simulation.draws": "consensus.simulation.seeded_random",
    "consensus.simulation.moved": "consensus.simulation.model_migration",
    "consensus.simulation.points": "consensus.simulation.crash_points",
    "consensus.simulation.several": "consensus.simulation.multi_cluster",
    "consensus.simulation.small": "consensus.simulation.small_world",
    "consensus.simulation.stage": "consensus.simulation.manual_cluster",
    "consensus.simulation.stale": "consensus.simulation.stale_messages",
    "consensus.simulation.tight": "consensus.simulation.small_limits",
    "consensus.simulation.whole": "consensus.simulation.whole_bank",
    "consensus.simulation.wishes": "consensus.simulation.client_requests",
    "consensus.storage.broken": "consensus.storage.breakable_files",
    "consensus.testset": "consensus.course.testset",
    "consensus.topology": "consensus.protocol.topology",
    "consensus.topology_file": "consensus.protocol.topology_file",
    "consensus.topology_keys": "consensus.protocol.topology_keys",
    "consensus.trace.draft": "consensus.trace.copy_on_write",
    "consensus.trace.heads": "consensus.trace.message_summary",
    "consensus.txn": "consensus.core.twophase",
    "consensus.types": "consensus.protocol.types",
    "consensus.workload": "consensus.benchmark",
    "consensus.workload.crew": "consensus.benchmark.generator_pool",
    "consensus.workload.people": "consensus.benchmark.community_load",
    "consensus.workload.tally": "consensus.benchmark.metrics",
}
"""Maps old module names to new ones. Submodules move with their package, unless they have an entry here."""

MEMBERS: Final[dict[str, dict[str, str]]] = {}
"""Maps the old names of a module's members to the new ones. The outer key is the module's present name.

An old name of the form ``Class.name`` is a method or an attribute; ``Class`` is the class's present name. A
new name of the form ``module:name`` means that the member has moved to another module.
"""
