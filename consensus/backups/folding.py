"""Adapts a backup to a bank whose clusters differ from the backup's (docs/protocol/retiring.md).

The bank may have retired a cluster since, or may be a new one that never had the backup's later clusters. The
state of such a cluster is merged (*folded*) into that of a cluster that still serves. No message may then be
in flight to the folded cluster. So all unfinished transactions and migrations are first completed or undone,
as an audit would count them, and the states are built anew.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from consensus.backups.backup_file import BackupError, Contents
from consensus.client.results import cluster_of_ballot
from consensus.core.bank.machine import Machine
from consensus.core.bank.migration_rules import MigrationRules, forgetful_mark
from consensus.core.bank.migration_state import Forward
from consensus.core.bank.origin import Ancestor, Origin
from consensus.core.bank.sessions import Session
from consensus.core.bank.state import BankState
from consensus.core.replica.recovery import genesis
from consensus.protocol.messages.entries import LIST_LEVEL
from consensus.protocol.messages.migration import MovedSession, Retired
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId, Slot

type States = dict[ClusterId, BankState]

EMPTY_LOG_SLOT: Final = 1
"""The slot at which a restored state begins if the backup has no log for its cluster.

It is not 0, since a learner would then keep the bank's initial state instead of fetching the restored one.
"""


def adopted(contents: Contents, topology: Topology) -> tuple[Cluster, ...]:
    """Find the backup's clusters that the bank has never had, and return them as retired, without nodes.

    Each gets an heir in the bank. That is a cluster which, according to the backup, had retired into the
    missing one. If there is none, it is the cluster with the fewest accounts.
    """
    metadata, heirs = contents.metadata, dict[ClusterId, ClusterId]()
    unknown = [id for id in map(int, metadata.clusters) if id not in topology.listed_by_id]
    sizes = Counter(dict.fromkeys(topology.cluster_by_id, 0))
    for id in contents.states.keys() - unknown:
        sizes[topology.heir_of(id)] += len(contents.states[id].accounts)
    for id in (id for id in unknown if id in contents.states):
        former = [each for each in sizes if metadata.heir_of(each) == id]
        heirs[id] = min(former or sizes, key=sizes.__getitem__)
        sizes[heirs[id]] += len(contents.states[id].accounts)
    ranges = {id: metadata.clusters[str(id)] for id in unknown}
    return tuple(
        Cluster(id, (), first, last, retired_into=heirs.get(id) or metadata.heir_of(id))
        for id, (first, last) in ranges.items()
    )


def needs_folding(contents: Contents, topology: Topology) -> bool:
    """Whether the backup's states must be rebuilt before this bank can use them.

    They must if the bank and the backup differ in which clusters have retired into which, or if a cluster was
    in the middle of retiring at the backup. Such a cluster serves again after the restore, unless the bank
    has retired it since. They must also if a batch was bound for a cluster that the backup has left out.
    """
    metadata = contents.metadata
    batches = (batch for state in contents.states.values() for batch in state.moves.batches.values())
    if any(str(batch.destination) not in metadata.clusters for batch in batches):
        return True
    has_other_heir = any(topology.heir_of(id) != metadata.heir_of(id) for id in map(int, metadata.clusters))
    return has_other_heir or any(state.moves.last_batch for state in contents.states.values())


def first_states(contents: Contents, topology: Topology) -> States:
    """Turn a backup's ``contents`` into the state with which each serving cluster begins after the restore.

    The states in ``contents`` are changed in place.

    Raises:
        BackupError: merging the backup's clusters into the bank's would give a bank that differs from the
            backup's.
    """
    for own, state in contents.states.items():
        state.origin = _inherited(contents, state.origin, state.slot)
        for id, each in state.retired.items():
            origin = _inherited(contents, Origin.decode(each.origin), each.last_slot)
            state.retired[id] = replace(each, origin=origin.encode())
        state.clusters = ()  # the seal carries the list
        Machine(state, own).abort_prepared()
        _replace_foreign_ballots(state, contents.cut.nodes if contents.cut else {}, topology)
    is_folded = needs_folding(contents, topology)
    states = _without_accounts(contents.states, topology) if is_folded else _as_saved(contents, topology)
    for state in states.values():
        state.slot = max(EMPTY_LOG_SLOT, state.slot)
    if is_folded:
        _fold_into(states, contents, topology)
    return states


def _replace_foreign_ballots(state: BankState, homes: Mapping[NodeId, ClusterId], topology: Topology) -> None:
    """Make the outcomes in a backup's ``state`` name the right cluster in the bank that is restored.

    An outcome names its cluster indirectly, by the node in its ballot. ``homes`` has each node's cluster at
    the backup. If ``topology`` does not have the node in that cluster, the ballot is replaced by (0,
    cluster).
    """
    for session in state.sessions.values():
        for number, outcome in session.outcomes.items():
            home = outcome.ballot[0] and homes.get(outcome.ballot[1])
            if home and home != cluster_of_ballot(outcome.ballot, topology):
                session.outcomes[number] = replace(outcome, ballot=(0, home))
                state.touch_session(session.id)


def _inherited(contents: Contents, origin: Origin, slot: Slot) -> Origin:
    if (cut := contents.cut) is None:
        return Origin.unnamed(slot)
    return origin.restored_from(Ancestor(cut.incarnation, slot, bank=cut.bank))


def _as_saved(contents: Contents, topology: Topology) -> States:
    """The state of each cluster of ``topology``, as the backup has saved it.

    A cluster that was added after the backup gets an empty state.
    """
    return {each.id: contents.states.get(each.id) or genesis(topology, each) for each in topology.clusters}


def _without_accounts(old: States, topology: Topology) -> States:
    """Build new states for a restore that merges clusters, from the backup's states ``old``.

    They get the logs' last slots, the origins and the births. Accounts and sessions are added later.
    """
    states = {id: BankState(topology.accounts) for id in topology.cluster_by_id}
    for state in states.values():
        state.origin = Origin(complete=True)
        state.level = max(LIST_LEVEL, *(each.level for each in old.values()))
        for each in old.values():
            state.learn_births(each.births)
    for id, log in logs_in(old).items():
        if (heir := topology.heir_of(id)) == id:  # its log goes on, even if it had retired
            states[id].slot, states[id].origin = log.last_slot, Origin.decode(log.origin)
        else:
            states[heir].retired[id] = replace(log, heir=topology.listed_by_id[id].retired_into)
    return states


def _fold_into(states: States, contents: Contents, topology: Topology) -> None:
    old, owners = contents.states, _place_accounts(contents, topology, states)
    for own, state in states.items():
        state.epoch = 1 if owners else 0  # 0 tells nodes and sites that no account has ever moved
        # Whoever has sent a bulk to a cluster will ask for it here, so that cluster's memory must come along.
        ids = (id for id in map(int, contents.metadata.clusters) if topology.heir_of(id) == own)
        sources = sorted({contents.metadata.heir_of(id) for id in ids})
        _take_sessions(state, own, {id: old[id] for id in sources})
        for account in {account for id in sources for account in old[id].moves.forwards}:
            if owners[account].cluster != own:
                state.moves.forward(account, owners[account])
    if sorted(Contents(contents.metadata, None, states).accounts()) != sorted(contents.accounts()):
        raise BackupError("the backup's accounts could not be fitted to this bank; nothing was changed")


def logs_in(states: States) -> dict[ClusterId, Retired]:
    """For each cluster of a backup, retired or not, the last slot of its log and that log's origin."""
    retired = {id: each for state in states.values() for id, each in state.retired.items()}
    return retired | {id: Retired(id, 0, state.slot, state.origin.encode()) for id, state in states.items()}


def _place_accounts(contents: Contents, topology: Topology, states: States) -> dict[AccountId, Forward]:
    """Put each account of the backup into the state of its new owner, in ``states``.

    Returns the owner and the epoch of each account that has ever moved. An account also counts as moved if
    the restore merges its cluster into another.
    """
    shards, owners = ShardMap(topology), {}
    shards.learn_births(next(iter(states.values())).births)
    epochs = _epochs(contents.states.values())
    for former, accounts in contents.accounts_by_cluster().items():
        owner = topology.heir_of(former)
        for account, balance, version in accounts:
            home, epoch = shards.owner(account), epochs.get(account, 0)
            assert home is not None
            if epoch or owner != former or owner != home:
                owners[account] = Forward(owner, epoch := epoch + 1)
            states[owner].accounts.add(account, balance, version, epoch)
            if owner != home:
                states[home].moves.forward(account, owners[account])
    return owners


def _epochs(states: Iterable[BankState]) -> dict[AccountId, int]:
    """The epoch of each account that has moved.

    For an account in flight, only the source's record of where it went (its *forward*) has the new epoch.
    """
    claims: list[tuple[AccountId, int]] = []
    for state in states:
        claims += (each for each in zip(state.accounts.ids, state.accounts.epochs, strict=True) if all(each))
        claims += ((account, forward.epoch) for account, forward in state.moves.forwards.items())
    return dict(sorted(claims))


def may_have_given_accounts(cluster: ClusterId, others: States) -> bool:
    """Whether an account of the ``others`` may once have been in ``cluster``, which began without accounts.

    It would have moved twice. The cluster that took it remembers its source, until it retires or is folded.
    """
    states = others.values()
    may_have_forgotten = any(state.retired or state.origin.ancestors for state in states)
    is_source = any(cluster in state.moves.moves_below for state in states)
    return (is_source or may_have_forgotten) and max(_epochs(states).values(), default=0) >= 2


def _take_sessions(state: BankState, own: ClusterId, sources: Mapping[ClusterId, BankState]) -> None:
    """Copy the clients' sessions from ``sources``, the states that are merged into cluster ``own``.

    The sessions of ``own`` itself stay open. From the other clusters' sessions, ``state`` gets only the
    outcomes, as an heir does. If one of those clusters may have evicted sessions, ``state`` records that it
    may lack outcomes.
    """
    if own in sources:
        state.sessions = {
            id: Session.of_columns(id, *each.columns()) for id, each in sources[own].sessions.items()
        }
        state.touched_sessions.update(state.sessions)
    rules = MigrationRules(state, own)
    for source in (source for id, source in sources.items() if id != own):
        if (mark := forgetful_mark(source)) is not None:
            rules.merge(state.slot, mark)
        for each in source.sessions.values():
            if each.outcomes or each.settled_below:
                rules.merge(state.slot, MovedSession(each.id, each.settled_below, each.pack()))
