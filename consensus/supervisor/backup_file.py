"""The backup file, and the proof that it holds a whole bank.

The file is a ZIP archive. ``bank.json`` describes the bank. ``cluster-<id>`` holds a cluster's state, in the
encoding that nodes use for state transfers. ``cut.json``, which release 0.2 did not write, names the cut at
which the states were taken.
"""

import io
import lzma
import zlib
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple
from zipfile import ZIP_DEFLATED, BadZipFile, ZipFile

import msgspec

from consensus.core.bank import audit
from consensus.core.bank.state import BankState
from consensus.core.replica.transfer import CHUNK_STREAM_BYTES, StateReader
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.protocol.messages.rows import meta_number
from consensus.protocol.types import AccountId, ClusterId, Slot

FORMAT: Final = 1
METADATA_FILE: Final = "bank.json"
CUT_FILE: Final = "cut.json"
UNPACKED_BYTES_MAX: Final = 4 << 30
# What zipfile and its decompressors raise, depending on which byte is damaged.
_DAMAGE: Final = (
    BadZipFile,
    zlib.error,
    lzma.LZMAError,
    EOFError,
    RuntimeError,
    OSError,
    KeyError,
    ValueError,
)


class BackupError(Exception):
    """The backup was not made or not restored; the text says why and what to do."""


class Backup(NamedTuple):
    made_at: str
    total: int
    accounts: int
    balance: int
    clusters: dict[str, list[int]]
    """The first and last account of each cluster's initial range, by cluster id."""


class Cut(msgspec.Struct, frozen=True):
    """``slots`` has each cluster's last slot before the cut. Releases up to 0.6 name no ``bank``."""

    incarnation: int
    number: int
    slots: dict[ClusterId, Slot]
    bank: str = ""


class Contents(NamedTuple):
    metadata: Backup
    cut: Cut | None
    states: dict[ClusterId, BankState]

    def accounts(self) -> list[tuple[AccountId, int, int]]:
        """(account, balance, version) of every account, counted as an audit counts them."""
        reports = {own: audit.report(state, own, 0) for own, state in self.states.items()}
        accounts: list[tuple[AccountId, int, int]] = []
        for own, state in self.states.items():
            cut = audit.AccountCut(state)
            rows, _ = cut.rows(after=0, limit=len(state.accounts))
            committed = audit.commits(reports.values(), own)
            accounts += audit.audited_accounts(rows, reports[own], committed, cut.repeated)
            accounts += audit.accounts_in_flight(cut.arriving, own, reports.values())
        return accounts

    def faults(self) -> list[str]:
        """How the states differ from a whole bank at one cut. A backup with faults is *torn*."""
        faults = []
        for own, state in self.states.items():
            if self.cut is not None and state.slot != self.cut.slots.get(own):
                faults.append(f"the state of cluster {own} is from another moment than the cut")
        accounts = self.accounts()
        total = sum(balance for _, balance, _ in accounts)
        expected = self.metadata.accounts * self.metadata.balance
        if total != expected:
            faults.append(f"it holds {total:,} instead of {expected:,} ({total - expected:+,})")
        counts = Counter(account for account, _, _ in accounts)
        if twice := sorted(account for account, count in counts.items() if count > 1):
            faults.append(f"{len(twice):,} accounts are there twice, account {twice[0]} first")
        if (missing := self.metadata.accounts - len(counts)) > 0:
            first = next(account for account in range(1, len(counts) + 2) if account not in counts)
            faults.append(f"{missing:,} accounts are missing, account {first} first")
        return faults


def pack(metadata: Backup, cut: Cut, streams: Mapping[ClusterId, bytes]) -> bytes:
    data = io.BytesIO()
    with ZipFile(data, "w", ZIP_DEFLATED) as archive:
        for cluster, stream in streams.items():
            archive.writestr(f"cluster-{cluster}", stream)
        description = msgspec.json.encode({"format": FORMAT, **metadata._asdict()})
        archive.writestr(METADATA_FILE, msgspec.json.format(description, indent=1))
        archive.writestr(CUT_FILE, msgspec.json.encode(cut))
    return data.getvalue()


def unpack(data: bytes, name: str) -> Contents:
    """Decode a backup, and check each state against its hash.

    Raises:
        BackupError: the data is damaged, or is no backup that this version can read.
    """
    try:
        with ZipFile(io.BytesIO(data)) as archive:
            if sum(member.file_size for member in archive.infolist()) > UNPACKED_BYTES_MAX:
                raise ValueError(f"it unpacks to more than {UNPACKED_BYTES_MAX >> 30} GiB")
            document = msgspec.json.decode(archive.read(METADATA_FILE), type=dict)
            if document["format"] != FORMAT:
                raise BackupError(f"{name} was written by a later version of this program")
            metadata = msgspec.convert([document[field] for field in Backup._fields], Backup)
            has_cut = CUT_FILE in archive.namelist()
            cut = msgspec.json.decode(archive.read(CUT_FILE), type=Cut) if has_cut else None
            states = {int(own): _read_state(archive, f"cluster-{own}", name) for own in metadata.clusters}
    except _DAMAGE as error:
        raise BackupError(f"{name} is damaged, or is not a backup of a bank: {error}") from error
    return Contents(metadata, cut, states)


def _read_state(archive: ZipFile, member: str, name: str) -> BankState:
    reader = StateReader()
    with archive.open(member) as file:
        while chunk := file.read(CHUNK_STREAM_BYTES):
            reader.add(chunk)
    if meta_number(reader.rows, "level") > FEATURE_LEVEL:
        raise BackupError(f"{name} was written by a newer release; use that release")
    return reader.finish()


def read(path: Path) -> Contents:
    return unpack(path.read_bytes(), str(path))
