"""Keeps old names of modules, classes and arguments working, for programs written for earlier releases.

An import hook makes ``import consensus.workload.people`` return the module
``consensus.benchmark.community_load`` itself, and ``python -m`` accepts either name. New code uses the new
names.
"""

from __future__ import annotations

import functools
import importlib.util
import inspect
import sys
from collections.abc import Callable, Sequence
from importlib.abc import InspectLoader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any, Final, TypeVar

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

CLASSES: Final = {
    "consensus.checker.version_order": {"Step": "VersionGap"},
    "consensus.client.fleet": {"Fleet": "AdminClient"},
    "consensus.client.lane": {"Lane": "ClusterChannel"},
    "consensus.client.seen": {"Seen": "SeenVersions"},
    "consensus.cluster.charge": {"Charge": "SupervisedProcess"},
    "consensus.cluster.cut": {"ROWS": "ROWS_PER_REQUEST"},
    "consensus.cluster.mover": {"Part": "MoveBatch", "Step": "AccountMove"},
    "consensus.cluster.steering": {"SteeringError": "ControlError"},
    "consensus.scenarios.film": {"Film": "BankRecording"},
    "consensus.scenarios.stage": {
        "PrivateStage": "PrivateTarget",
        "Stage": "TargetBank",
        "private_stage": "private_target",
    },
    "consensus.sharding.abreast": {"Abreast": "Parallel"},
    "consensus.simulation.draws": {"Draws": "SeededRandom"},
    "consensus.simulation.moved": {"ModelMoves": "ModelMigration"},
    "consensus.simulation.points": {"Points": "CrashPoints"},
    "consensus.simulation.stage": {"Stage": "ManualCluster"},
    "consensus.simulation.whole": {"Whole": "WholeBank", "WholeError": "WholeBankError"},
    "consensus.simulation.wishes": {"Wishes": "ClientRequests"},
    "consensus.trace.draft": {"Draft": "CopyOnWrite"},
    "consensus.workload.crew": {
        "BEGIN_S": "START_DELAY_S",
        "Crew": "GeneratorPool",
        "END_S": "EXIT_TIMEOUT_S",
        "SAID_LINES_MAX": "STDERR_LINES_MAX",
        "Said": "GeneratorReport",
    },
    "consensus.workload.generator_process": {"TELL_S": "REPORT_S"},
    "consensus.workload.people": {"DRAWN_AT_ONCE": "BATCH_SIZE"},
    "consensus.workload.tally": {"Tally": "RunMetrics"},
}
"""Per old module, maps old names of classes, functions and constants to new ones. Both names work."""

Function = TypeVar("Function", bound=Callable[..., Any])


def arguments(**new_names: str) -> Callable[[Function], Function]:
    """Let a function accept arguments by their old names, too: ``@renamed.arguments(told="report")``."""

    def decorate(function: Function) -> Function:
        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            return function(*args, **{new_names.get(name, name): value for name, value in kwargs.items()})

        # Old names keep their positions in the signature; new names are appended as keyword-only.
        old_names = {new: old for old, new in new_names.items()}
        signature = inspect.signature(function)
        parameters = [
            parameter.replace(name=old_names.get(parameter.name, parameter.name))
            for parameter in signature.parameters.values()
        ]
        parameters += [
            inspect.Parameter(new, inspect.Parameter.KEYWORD_ONLY, default=None) for new in old_names
        ]
        call.__signature__ = signature.replace(parameters=parameters)  # type: ignore[attr-defined]
        return call  # type: ignore[return-value]

    return decorate


def new_name(name: str) -> str:
    """The present name of a module; ``name`` itself if that has not changed."""
    prefix, suffix = name, ""
    while prefix:
        if prefix in MODULES:
            return MODULES[prefix] + suffix
        prefix, _, last = prefix.rpartition(".")
        suffix = f".{last}{suffix}"
    return name


class _RenamedLoader(InspectLoader):
    """Loads a renamed module under its old name."""

    def __init__(self, current_name: str) -> None:
        self.current_name = current_name

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        module = importlib.import_module(self.current_name)
        self._original_spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Add the old names of classes, and restore the module's spec, which the import has replaced."""
        assert module.__spec__ is not None
        # At this point the spec has the old name, which is the key in CLASSES.
        for old, new in CLASSES.get(module.__spec__.name, {}).items():
            setattr(module, old, getattr(module, new))
        module.__spec__ = self._original_spec

    def get_code(self, fullname: str) -> CodeType | None:
        """The code that ``python -m`` runs."""
        loader = _require_spec(self.current_name).loader
        assert isinstance(loader, InspectLoader)
        return loader.get_code(self.current_name)

    def get_source(self, fullname: str) -> str | None:
        loader = _require_spec(self.current_name).loader
        assert isinstance(loader, InspectLoader)
        return loader.get_source(self.current_name)


class _Finder(MetaPathFinder):
    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        current_name = new_name(fullname)
        if current_name == fullname:
            return None
        new_spec = _require_spec(current_name)
        spec = ModuleSpec(fullname, _RenamedLoader(current_name), origin=new_spec.origin)
        spec.submodule_search_locations = new_spec.submodule_search_locations
        return spec


def _require_spec(name: str) -> ModuleSpec:
    spec = importlib.util.find_spec(name)
    if spec is None:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    return spec


def install() -> None:
    """Install the import hook.

    It goes first in ``sys.meta_path``, because a leftover ``__pycache__`` can keep an old package's folder in
    place, and Python would import that folder instead.
    """
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())
