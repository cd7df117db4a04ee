"""Stores which cluster owned each account of a replayed file in each epoch, as one NumPy archive.

The site's map reads the archive, and researchers can too.
"""

import io
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec
import numpy as np

from consensus.redistribution.partitioner.traffic import Ids, Ints
from consensus.storage.files import Files


class Record(NamedTuple):
    """The arrays that are stored for a replay in epochs. In the file, ``names`` is a JSON list in UTF-8.

    Attributes:
        names: the accounts as the replayed file calls them, in the order of their first transfer. ``payers``
            and ``payees`` are indexes into this list.
        accounts: the bank's account id for each name, or 0 before its first transfer.
        starts: the index of each epoch's first transfer, followed by the number of transfers.
        owners: for each epoch so far and each name, its cluster during that epoch, or 0.
    """

    names: list[str]
    accounts: Ints
    payers: Ids
    payees: Ids
    starts: Ints
    owners: np.ndarray

    def write(self, path: Path) -> None:
        """Replace the file in one step, so that a reader finds a whole one."""
        buffer = io.BytesIO()
        arrays = self._asdict()
        arrays["names"] = np.frombuffer(msgspec.json.encode(self.names), np.uint8)
        np.savez(buffer, **arrays)
        Files().replace_file(path, buffer.getvalue())

    @classmethod
    def read(cls, path: Path) -> Record:
        with np.load(path) as archive:
            names = msgspec.json.decode(archive["names"].tobytes())
            return cls(names, *(archive[field] for field in cls._fields[1:]))

    def table(self) -> Iterator[dict[str, object]]:
        """Yield a row for each account used so far: its name in the file, its id, and its latest cluster."""
        for name, account, cluster in zip(self.names, self.accounts, self.owners[-1], strict=True):
            if account:
                yield {"name": name, "account": int(account), "cluster": int(cluster)}
