"""Labels a listed bulk request with how many of its payments a reset or a restore has undone."""

import asyncio
import logging
from functools import cache
from typing import Final

from cachetools import LRUCache

from bankweb.ledger.files import bulks
from bankweb.ledger.files.bulk_statuses import is_outlived
from bankweb.ledger.gateway import identity, incarnation
from bankweb.ledger.models import Bulk
from bankweb.ledger.undone import ASK_S, UNDONE
from bankweb.rest.problems import Problem
from bankweb.tasks import start
from consensus.client.results import COMMITTED, UNKNOWN

OPEN: Final = "perhaps undone"
REMEMBERED_MAX: Final = 100

_log = logging.getLogger(__name__)


@cache
def _questions() -> LRUCache[tuple[str, str, int], asyncio.Task[str]]:
    """A cache of the tasks that ask the bank how many payments of a bulk request a reset or restore undid.

    Its key is the request, the bank and the incarnation. Such a task asks about every transfer, which is too
    slow to repeat at each refresh of a list.
    """
    return LRUCache(REMEMBERED_MAX)


async def tag_of(row: Bulk) -> str:
    """The tag of ``row`` in a list, such as "3 undone"; empty if the bank still has all that it paid."""
    if not is_outlived(row):
        return ""
    key = row.id, identity(), incarnation()
    if key not in _questions():
        _questions()[key] = start(_ask(row))
    question = _questions()[key]
    await asyncio.wait([question], timeout=ASK_S)
    if not question.done():
        return OPEN
    error = None if question.cancelled() else question.exception()
    if error and not isinstance(error, Problem):  # a problem is that of a bank that does not answer
        _log.error("asking what is left of bulk %s failed", row.id, exc_info=error)
    if error or question.cancelled() or question.result() == OPEN:
        _questions().pop(key, None)
        return OPEN
    return question.result()


async def _ask(row: Bulk) -> str:
    for whole in await bulks.with_progress([row]):
        counts = (await bulks.describe(whole)).counts
        if UNKNOWN in counts:
            return OPEN
        if UNDONE in counts:
            return f"{counts[UNDONE]:,} undone" if COMMITTED in counts else UNDONE
    return ""
