"""The backup file, and the proof that it holds a whole bank.

The file is a ZIP archive (``backup_archive.py``). ``bank.json`` describes the bank. ``cluster-<id>`` holds a
cluster's state, in the encoding that nodes use for state transfers. ``cut.json``, which release 0.2 did not
write, names the cut at which the states were taken. ``backup_history.py`` describes the history's members.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple

import msgspec

from consensus.backups.backup_archive import Archive, Draft, opened
from consensus.backups.backup_archive import BackupError as BackupError
from consensus.client.errors import OperatorError
from consensus.core.bank import audit
from consensus.core.bank.state import BankState
from consensus.core.replica.transfer import StateReader
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.protocol.messages.rows import meta_number
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId, Slot

FORMAT: Final = 2
"""The newest format of backups, which can describe retired clusters.

A backup without retired clusters is written in format 1.
"""
METADATA_FILE: Final = "bank.json"
CUT_FILE: Final = "cut.json"
STATES_BYTES_MAX: Final = 4 << 30
"""The largest total size of the clusters' states in a backup, once they are unpacked.

The limit exists because the states are decoded in memory. The archive's other files are streamed, and may
have any size.
"""


class TornError(BackupError):
    """The clusters' states in a backup do not form a whole bank at one moment; accounts may be missing."""


class ChangedMeanwhileError(OperatorError):
    """The bank gained or lost clusters or accounts while a restore uploaded, so nothing was restored."""


class Backup(NamedTuple):
    made_at: str
    total: int
    accounts: int
    balance: int
    clusters: dict[str, list[int]]
    """The first and last account of each cluster's initial range, by cluster id."""
    heirs: dict[str, ClusterId] = {}  # noqa: RUF012  (it is never changed)
    """For each retired cluster, the one that served in its place.

    The backup has no state for a retired cluster.
    """

    def heir_of(self, cluster: ClusterId) -> ClusterId:
        return self.heirs.get(str(cluster), cluster)


class Cut(msgspec.Struct, frozen=True):
    """Identifies the consistent snapshot (*cut*) of a backup. ``slots`` has each cluster's last slot in it.

    ``bank`` is the bank's identity, which releases up to 0.6 did not store.
    ``nodes`` has the cluster of each node, since release 0.12.
    """

    incarnation: int
    number: int
    slots: dict[ClusterId, Slot]
    bank: str = ""
    nodes: dict[NodeId, ClusterId] = {}


class Contents(NamedTuple):
    metadata: Backup
    cut: Cut | None
    states: dict[ClusterId, BankState]

    @property
    def last_account(self) -> AccountId:
        return max([self.metadata.accounts, *(state.accounts_total for state in self.states.values())])

    def accounts(self) -> list[tuple[AccountId, int, int]]:
        """(account, balance, version) of every account. Transfers in flight are counted as in an audit."""
        return [account for accounts in self.accounts_by_cluster().values() for account in accounts]

    def accounts_by_cluster(self) -> dict[ClusterId, list[tuple[AccountId, int, int]]]:
        reports = {own: audit.report(state, own, 0) for own, state in self.states.items()}
        accounts = {}
        for own, state in self.states.items():
            cut = audit.AccountCut(state)
            rows, _ = cut.rows(after=0, limit=len(state.accounts))
            committed = audit.commits(reports.values(), own)
            accounts[own] = audit.audited_accounts(rows, reports[own], committed, cut.repeated)
            accounts[own] += audit.accounts_in_flight(cut.arriving, own, reports.values())
        return accounts

    def faults(self) -> list[str]:
        """Describe each way in which the backup is not a whole bank at one moment, such as missing money.

        A backup with such faults is *torn*.
        """
        faults = []
        for own, state in self.states.items():
            if self.cut is not None and state.slot != self.cut.slots.get(own):
                faults.append(f"the state of cluster {own} is from another moment than the cut")
        accounts = self.accounts()
        total = sum(balance for _, balance, _ in accounts)
        expected = self.metadata.accounts * self.metadata.balance
        if total != expected:
            faults.append(f"it holds {total:,} instead of {expected:,} ({total - expected:+,})")
        elif total != self.metadata.total:
            faults.append(f"it holds {total:,}, but {METADATA_FILE} says {self.metadata.total:,}")
        counts = Counter(account for account, _, _ in accounts)
        if twice := sorted(account for account, count in counts.items() if count > 1):
            faults.append(f"{len(twice):,} accounts are there twice, account {twice[0]} first")
        if (missing := self.last_account - len(counts)) > 0:
            first = next(account for account in range(1, len(counts) + 2) if account not in counts)
            faults.append(f"{missing:,} accounts are missing, account {first} first")
        return faults


def account_ranges(topology: Topology) -> dict[str, list[int]]:
    return {str(cluster.id): [cluster.first_account, cluster.last_account] for cluster in topology.listed}


def write(draft: Draft, metadata: Backup, cut: Cut, streams: Mapping[ClusterId, bytes]) -> None:
    for cluster, stream in streams.items():
        draft.add(f"cluster-{cluster}", stream)
    description = msgspec.json.encode({"format": FORMAT if metadata.heirs else 1, **metadata._asdict()})
    draft.add(METADATA_FILE, msgspec.json.format(description, indent=1))
    draft.add(CUT_FILE, msgspec.json.encode(cut))


def contents_of(archive: Archive) -> Contents:
    """Decode the states, and check each against its hash.

    Raises:
        BackupError: the data is damaged, or is no backup that this version can read.
    """
    refuse_repacked(archive)
    with archive.reporting_damage():
        document = msgspec.json.decode(archive.read(METADATA_FILE), type=dict)
        if document["format"] not in range(1, FORMAT + 1):
            raise BackupError(f"{archive.name} was written by a later version of this program")
        document.setdefault("heirs", {})
        metadata = msgspec.convert([document[field] for field in Backup._fields], Backup)
        cut = msgspec.json.decode(archive.read(CUT_FILE), type=Cut) if CUT_FILE in archive else None
        members = {int(own): f"cluster-{own}" for own in metadata.clusters if own not in metadata.heirs}
        if not members.keys() >= set(metadata.heirs.values()):
            raise ValueError("it lacks the heir of a retired cluster")
        if sum(map(archive.size, members.values())) > STATES_BYTES_MAX:
            raise ValueError(f"its states unpack to more than {STATES_BYTES_MAX >> 30} GiB")
        states = {own: decode_state(archive.pieces(member), archive.name) for own, member in members.items()}
    return Contents(metadata, cut, states)


def refuse_repacked(archive: Archive) -> None:
    if METADATA_FILE in archive:
        return
    for member in map(PurePosixPath, archive.members):
        if member.name == METADATA_FILE:
            raise BackupError(
                f"{archive.name} was zipped again with its folder {member.parent}; unpack it, and zip only "
                "what is inside that folder"
            )
        if member.suffix == ".zip":
            raise BackupError(f"{archive.name} is an archive that holds {member}; unpack it, and name that")


def decode_state(chunks: Iterable[bytes], name: str) -> BankState:
    """Decode a cluster's state from the backup called ``name``.

    Raises ValueError if the state does not match its hash, and BackupError if a newer release wrote it.
    """
    reader = StateReader()
    for chunk in chunks:
        reader.add(chunk)
    if meta_number(reader.rows, "level") > FEATURE_LEVEL:
        raise BackupError(f"{name} was written by a newer release; use that release")
    return reader.finish()


def read(path: Path) -> Contents:
    with opened(path) as archive:
        return contents_of(archive)
