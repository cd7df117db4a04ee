"""Exchanges hMETIS files with other partitioners: the bank's traffic goes out, and a partition comes in."""

import asyncio
import json
from typing import TYPE_CHECKING, Final

from bankweb.redistribution.names import names
from bankweb.redistribution.traffic import gatherer
from bankweb.rest.problems import Problem

if TYPE_CHECKING:
    from consensus.redistribution.partitioner.traffic import Ids, Sample

TEXT_BYTES_MAX: Final = 64 << 20
"""The size limit of an uploaded partition, after decompression."""


async def _shown_traffic() -> Sample:
    await gatherer().gather(fresh_s=0.0)
    shown, held_back = await gatherer().shown_and_held_back()
    if not shown.count or not held_back.count:
        raise Problem("conflict", "the bank has too little traffic to partition; run a load first")
    return shown


async def traffic_file(*, vertex_weights: bool) -> str:
    """The bank's recent traffic as an hMETIS file. Raises a Problem (409) if there is too little traffic."""
    from consensus.redistribution.partitioner.hgr import text_of  # it needs NumPy

    def text(sample: Sample) -> str:
        comments = (f"% {account} {json.dumps(name)}\n" for account, name in sorted(names().items()))
        return "".join(comments) + text_of(sample, vertex_weights=vertex_weights)

    return await asyncio.to_thread(text, await _shown_traffic())


async def read_partition(data: bytes) -> Ids:
    """Parse an uploaded partition file, and return the index of the cluster that it gives each account.

    Raises a Problem if the file does not fit this bank (400), or there is too little traffic to test it
    (409).
    """
    from consensus.redistribution.partitioner.hgr import HmetisError, parse_partition

    await gatherer().refresh_placement()
    placement = gatherer().serving()
    accounts, k = placement.accounts, len(placement.clusters)
    try:
        blocks = await asyncio.to_thread(
            parse_partition, data, "file", accounts, k, bytes_max=TEXT_BYTES_MAX, least=placement.last_initial
        )
    except HmetisError as error:
        detail = (
            f"{f'line {error.line}: ' if error.line else ''}{error.cause}; a partition of this bank has"
            f" {accounts:,} lines, one for each account, with a number from 0 to {k - 1}"
        )
        raise Problem(
            "invalid", detail, "file", extra={"line": error.line} if error.line else None
        ) from error
    await _shown_traffic()
    return blocks
