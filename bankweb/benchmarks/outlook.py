"""Predicts how many of a benchmark's transfers will cross clusters or abort on the live bank.

Both depend on where the accounts are now, and on their balances.
"""

import asyncio
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from django.conf import settings

from bankweb.benchmarks import replays
from bankweb.benchmarks.plan import Offer, Plan, preview_run
from bankweb.benchmarks.wording import with_field_names
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from consensus.benchmark.forecast import Forecast, drawn_operations, forecast, owners_now, replayed_operations
from consensus.benchmark.generator import LoadError
from consensus.benchmark.operations import Operation
from consensus.benchmark.options import build_options
from consensus.benchmark.replay import crowding
from consensus.benchmark.replay.name_book import NameBook

if TYPE_CHECKING:
    from consensus.benchmark.replay.trace import Trace


class Cautions(NamedTuple):
    """What to tell the user before a run, in sentences that name the options of ``manage.py bench``.

    ``warning`` says that many transfers will abort. ``notice`` says that the share of transfers across
    clusters will differ from the requested one.
    """

    warning: str = ""
    notice: str = ""


async def cautions_for(parameters: Mapping[str, Any]) -> Cautions:
    try:
        expected, _ = await _forecast(parameters)
    except LoadError:
        return Cautions()  # the run fails, and says why
    load = build_options(parameters)
    return Cautions(expected.warning(load), expected.notice(load))


async def on_live_bank(plan: Plan, parameters: Mapping[str, Any]) -> Plan:
    """Adapt the preview ``plan``, which was made for a private bank, to the live bank."""
    bank, load = topology(), build_options(parameters)
    sizes = {
        "clusters": len(bank.clusters),
        "nodes": ", ".join(map(str, dict.fromkeys(len(cluster.members) for cluster in bank.clusters))),
        "accounts": bank.accounts,
        "balance": bank.initial_balance,
    }
    plan = plan._replace(values=plan.values | {name: f"{size} (live)" for name, size in sizes.items()})
    private = Offer("Use a private bank", {"bank": "private"})
    try:
        expected, trace = await _forecast(parameters)
    except LoadError as error:
        reason = with_field_names(str(error).removeprefix("replay: "))
        return plan._replace(shares=(), warning=f"This cannot run: {reason}.")
    if plan.shares:
        plan = plan._replace(
            shares=preview_run(parameters, expected.across_pct).shares, remark=expected.notice(load)
        )
    if trace and trace.numbered and not parameters.get("epochs"):
        owners = await owners_now(bank, connections().ask, trace.sampled_accounts)
        plan = plan._replace(remark=with_field_names(crowding.remark(trace, owners, len(bank.clusters))))
    warning = with_field_names(expected.warning(load))
    if not warning:
        return plan
    small_and_new = {"amount": "1", "transfer_seed": f"{(load.transfer_seed or abs(load.seed)) + 1}"}
    offers = [private] if load.replay else [Offer("Send new transfers of 1", small_and_new), private]
    return plan._replace(warning=warning, offers=(*offers, *plan.offers))


async def _forecast(parameters: Mapping[str, Any]) -> tuple[Forecast, Trace | None]:
    load, trace = build_options(parameters), None
    load.check()
    if load.replay:
        operations, trace = await asyncio.to_thread(_operations_of_file, parameters)
    else:
        operations = await asyncio.to_thread(drawn_operations, topology(), load)
    return await forecast(topology(), connections().ask, operations), trace


def _operations_of_file(parameters: Mapping[str, Any]) -> tuple[list[Operation], Trace]:
    """The operations of the file to replay, and its summary. This function does blocking I/O.

    The names in the file are replaced by the accounts that they will get on the live bank.
    """
    from consensus.benchmark.replay.trace import ParseOptions, prepare  # it imports NumPy

    accounts, book = topology().accounts, NameBook()  # without a folder, it stores nothing
    book.accounts = NameBook(Path(settings.BANK_DATA), connections().incarnation).accounts
    with tempfile.TemporaryDirectory(prefix="paxos-bank-replay-") as folder:
        path, reading = str(replays.path(parameters["replay"])), ParseOptions.of(parameters)
        trace = prepare(path, folder, reading, accounts, numbering=lambda names: book.number(names, accounts))
        if trace.highest > accounts and not parameters.get("epochs"):
            raise LoadError(f"the file has accounts up to {trace.highest:,}, the bank {accounts:,}")
        return replayed_operations(trace.path), trace
