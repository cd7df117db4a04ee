"""The format of one file of a node's history of transfers.

The file has the length of its index (the *head*), the head, and then *blocks* with the transfers of
consecutive slots.
"""

import itertools
import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

import msgspec
import numpy as np

from consensus.history.blocks import Block, Column, Damaged, Sealed, checked, seal
from consensus.history.holdings import Span
from consensus.protocol.types import ACCOUNTS_MAX, AccountId, Slot

ACCOUNTS_REMEMBERED: Final = 16
_ABSENT: Final = math.inf
"""Stands in for an account's lowest version if the file has no transfer of that account."""
_PAGE_BYTES: Final = 4_096
_LENGTH_BYTES: Final = 4


class _Head(msgspec.Struct, array_like=True):
    """The index of a history file: the slots and size of each block, and each account's lowest version.

    With the versions, a query can skip a file without reading its blocks.
    """

    blocks: list[tuple[Span, int]]
    accounts: Column
    versions: Column


class _Place(NamedTuple):
    span: Span
    offset: int
    size: int


def encode(blocks: Sequence[Sealed]) -> bytes:
    head = seal(_head_of(blocks))
    return b"".join([len(head).to_bytes(_LENGTH_BYTES), head, *(block.data for block in blocks)])


def _head_of(blocks: Sequence[Sealed]) -> _Head:
    """Build the index of a file with these ``blocks``.

    An account's versions rise along the log, so its lowest version is in the first block that has it.
    """
    is_seen = np.zeros(ACCOUNTS_MAX + 1, np.bool_)  # only the pages that are written take memory
    all_accounts, all_versions = [np.zeros(0, np.int64)], [np.zeros(0, np.int64)]
    for block in blocks:
        accounts, versions = block.open().versions()
        if len(legs := (~is_seen[accounts]).nonzero()[0]):
            legs = legs[versions[legs].argsort()]
            new_accounts, firsts = np.unique(accounts[legs], return_index=True)
            all_accounts.append(new_accounts)
            all_versions.append(versions[legs[firsts]])
            is_seen[new_accounts] = True
    columns = (Column.of(np.concatenate(each)) for each in (all_accounts, all_versions))
    return _Head([(block.span, len(block.data)) for block in blocks], *columns)


class File:
    """Reads one history file. It caches what it reads, since the file never changes and is queried often.

    The methods raise :class:`Damaged` and OSError.
    """

    def __init__(self, path: Path, span: Span, size: int) -> None:
        self.path, self.span, self.size = path, span, size
        self._places: list[_Place] = []
        self._lowest_in_file: dict[AccountId, float] = {}
        self._versions_by_block: dict[AccountId, dict[int, range]] = {}

    @property
    def size_on_disk(self) -> int:
        return -(-self.size // _PAGE_BYTES) * _PAGE_BYTES

    def blocks_with(self, account: AccountId, high: int) -> Iterator[Block]:
        """The blocks that may have changes of ``account`` with versions up to ``high``, newest first."""
        if (lowest := self._lowest_version(account)) > high:
            return
        known, places = self._versions_by_block.setdefault(account, {}), self._places
        with self.path.open("rb") as stream:
            read = cache(partial(_read_block, stream))

            def versions_in(index: int) -> range:
                if index not in known:
                    accounts, versions = read(places[index]).versions()
                    own = versions[accounts == account]
                    known[index] = range(own.min(), own.max() + 1) if len(own) else range(0)
                return known[index]

            for index in range(_last_up_to(high, lowest, len(places), versions_in), -1, -1):
                if known.get(index) != range(0):
                    yield read(places[index])

    def block_of(self, slot: Slot) -> Sealed:
        with self.path.open("rb") as stream:
            return _read_sealed(stream, next(place for place in self._layout() if place.span.has(slot)))

    def intact_blocks(self) -> Iterator[Sealed]:
        with self.path.open("rb") as stream, suppress(Damaged):
            for place in self._layout():
                with suppress(Damaged):
                    yield _read_sealed(stream, place)

    def outermost_time_ms(self, is_last: bool) -> int | None:
        """The time of the file's first commit, or with ``is_last`` of its last; None if it has no commit."""
        with self.path.open("rb") as stream:
            for place in self._layout()[:: -1 if is_last else 1]:
                if times_ms := _read_block(stream, place).outer_times_ms():
                    return times_ms[is_last]
        return None

    def check_length(self) -> None:
        last = self._layout()[-1]
        if self.path.stat().st_size < last.offset + last.size:
            raise Damaged("it was cut short")

    def _lowest_version(self, account: AccountId) -> float:
        if (lowest := self._lowest_in_file.get(account)) is None:
            head = self._read_head()
            lowest = min((head.versions[i] for i in head.accounts.find(account)), default=_ABSENT)
            if len(self._lowest_in_file) >= ACCOUNTS_REMEMBERED:
                self._lowest_in_file, self._versions_by_block = {}, {}
            self._lowest_in_file[account] = lowest
        return lowest

    def _layout(self) -> list[_Place]:
        if not self._places:
            self._read_head()
        return self._places

    def _read_head(self) -> _Head:
        with self.path.open("rb") as stream:
            length = min(self.size, int.from_bytes(stream.read(_LENGTH_BYTES)))
            head = msgspec.msgpack.decode(checked(stream.read(length)), type=_Head)
        if Span(head.blocks[0][0].first, head.blocks[-1][0].last) != self.span:
            raise Damaged("it has other slots than its name says")
        places, offset = [], _LENGTH_BYTES + length
        for span, size in head.blocks:
            places.append(_Place(span, offset, size))
            offset += size
        self._places = places
        return head


def _last_up_to(high: int, lowest: float, count: int, versions_in: Callable[[int], range]) -> int:
    """Find the last of ``count`` blocks in which an account has a version up to ``high``; returns its index.

    ``versions_in`` gives the account's versions in a block, and ``lowest`` is its first version in any.

    The newest block is tried first, since most queries want the newest versions. Then the search
    interpolates, which is quick for an account that changes at a steady rate. Every third step bisects, so
    that the search is not slow for other accounts.
    """
    last, end, probe, above = 0, count, count - 1, _ABSENT
    for step in itertools.count(1):
        if end - last <= 1:
            break
        found = next((i for i in range(probe, end) if versions_in(i)), None)
        if found is None:
            end = probe
        elif high in (versions := versions_in(found)):
            return found
        elif versions.start > high:
            end, above = probe, versions.start
        else:
            last, lowest = found, versions.start
        share = (high - lowest) / (above - lowest) if above != _ABSENT and step % 3 else 1 / 2
        probe = last + max(1, int(share * (end - last)))
    return last


def _read_sealed(stream: BinaryIO, place: _Place) -> Sealed:
    stream.seek(place.offset)
    sealed = Sealed(place.span, stream.read(place.size))
    if sealed.open().span != place.span:
        raise Damaged("it has other slots than its head says")
    return sealed


def _read_block(stream: BinaryIO, place: _Place) -> Block:
    return _read_sealed(stream, place).open()
