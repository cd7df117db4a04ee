"""``manage.py bench --replay``: prepares the replay of a *trace*, a file of recorded transfers."""

import base64
import json
import shlex
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus.benchmark.csvfile import table_text
from consensus.benchmark.epochs.options import EpochOptions, misplaced_parameter
from consensus.benchmark.forecast import owners_now
from consensus.benchmark.options import DEFAULT_BANK_SIZES, BenchOptions
from consensus.benchmark.parameters import BY_NAME, FILE, site_parameter_names
from consensus.benchmark.replay import crowding
from consensus.benchmark.replay.length import describe_length
from consensus.benchmark.replay.name_book import NameBook
from consensus.benchmark.replay.text import open_trace
from consensus.benchmark.replay.times import TIME_OF_DAY
from consensus.cli.common.command import UsageError
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import UnknownAccountError
from consensus.files import read_start
from consensus.files.kinds import PACKED
from consensus.files.rows import quote_cell
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Topology
from consensus.protocol.types import parse_tx_id
from consensus.supervisor.temporary_bank import to_stderr
from consensus.wording import printable

if TYPE_CHECKING:
    from consensus.benchmark.replay.trace import Trace

SITE_BYTES_MAX: Final = 4 << 20
OTHER_FIELDS_BYTES: Final = 8 << 10
TRANSFER_FIELDS: Final = ("from", "to", "amount", "time")
UNIT_NAMES: Final = {0: "whole units", 2: "hundredths", 3: "thousandths"}  # by decimal places


def check(options: dict[str, Any]) -> None:
    if misplaced := misplaced_parameter(options):
        name, reason = misplaced
        raise UsageError(f"--{name.replace('_', '-')}: {reason.replace('with epochs', 'with --epochs')}")
    if options.get("epochs"):
        EpochOptions.of(options)
    if options.get("dry_run") and (options["bank"] or options["site"]):
        raise UsageError("--dry-run: needs no bank; leave out --bank and --site")
    for name, needed in (("names", "replay"), ("owners", "epochs")):
        if options.get(name) and (not options[needed] or options["site"] or options["vary"]):
            raise UsageError(f"--{name}: goes with --{needed}, and with neither --site nor --vary")
    if options["replay"]:
        return
    for name in site_parameter_names(FILE):
        if options.get(name):
            raise UsageError(f"{BY_NAME[name].flag}: goes with --replay only")


@contextmanager
def prepare_trace(
    options: dict[str, Any], accounts: int, book: NameBook | None = None, *, is_for_site: bool = False
) -> Iterator[Trace | None]:
    """Prepare the file of ``--replay`` in a temporary folder. Yields the trace, or None without a file.

    ``accounts`` is the size of the bank. For a running bank, ``book`` has the account of each known name, and
    assigns accounts to new names.
    """
    if not options["replay"]:
        yield None
        return
    # Imported here, since other loads do not need NumPy.
    from consensus.benchmark.replay.trace import ParseOptions, prepare

    named: dict[str, int] = {}

    def numbering(names: list[str]) -> Sequence[int]:
        numbers = book.number(names, accounts) if book else range(1, len(names) + 1)
        named.update(zip(names, numbers, strict=True))
        return numbers

    with tempfile.TemporaryDirectory(prefix="paxos-bank-replay-") as folder:
        needs_names = book is not None or options.get("names")
        trace = prepare(
            options["replay"],
            folder,
            ParseOptions.of(options),
            accounts,
            print_rows_read,
            numbering if needs_names else None,
        )
        if options.get("names"):
            table = [{"name": name, "account": account} for name, account in named.items()]
            Path(options["names"]).write_text(table_text(table, ("name", "account")), encoding="utf-8")
        speed = options["speed"] or BY_NAME["speed"].default
        for line in describe_trace(trace, speed, has_book=book is not None or is_for_site):
            to_stderr(line)
        yield trace


def print_rows_read(rows: int) -> None:
    to_stderr(f"  read {rows:,} transfers")


def request_fields(options: dict[str, Any]) -> dict[str, Any]:
    if not options["replay"]:
        return {}
    with open_trace(options["replay"]) as file:
        text = file.read(SITE_BYTES_MAX)
    if len(json.dumps(text)) >= SITE_BYTES_MAX - OTHER_FIELDS_BYTES:
        data = read_start(Path(options["replay"]), SITE_BYTES_MAX)
        text = base64.b64encode(data).decode() if data.startswith(PACKED) else text
    if len(json.dumps(text)) >= SITE_BYTES_MAX - OTHER_FIELDS_BYTES:
        raise UsageError(
            f"--replay: a site takes files of up to {SITE_BYTES_MAX >> 20} MB; replay a part of this one, or "
            "all of it with --bank FOLDER in place of --site, on the machine of the site"
        )
    # Parse the file here too, so that the user sees its description or its errors before it is sent.
    with prepare_trace(options, accounts_of(options), is_for_site=True):
        return {"replay": text}


def accounts_of(options: dict[str, Any]) -> int:
    accounts: int | None = options["accounts"]
    return DEFAULT_BANK_SIZES["accounts"] if accounts is None else accounts


def sizes(options: dict[str, Any], trace: Trace | None) -> dict[str, int]:
    """The number of accounts and the initial balance for a private bank.

    They are taken from the options, and raised if the file to replay (``trace``) needs more.
    """
    accounts, balance = accounts_of(options), options["balance"]
    if trace is None:
        return {"accounts": accounts, "balance": balance}
    if trace.numbered and options["accounts"] is None:
        # The trace's accounts were renumbered from 1. In a bank of the default size, they might all fall into
        # the first cluster. So start from a small size; max() below fits it to the trace.
        accounts = 2 * options["clusters"]
    return {"accounts": max(accounts, trace.highest), "balance": max(balance, trace.balance)}


def warn_of_raised_balance(options: dict[str, Any], balance: int) -> None:
    if "balance" in options.get("given", ()) and balance > options["balance"]:
        to_stderr(
            f"bench: --balance has no effect: a private bank begins with {balance:,} in each account, "
            "so that the whole file can be paid"
        )


def check_bank(trace: Trace | None, topology: Topology) -> None:
    if trace is None:
        return
    if trace.highest > topology.accounts:
        raise UsageError(
            f"--replay: the trace has accounts up to {trace.highest:,}, the bank {topology.accounts:,} "
            "initial ones; replay it on a private bank, without --bank"
        )
    warn_of_balances(trace, topology)


async def refuse_own_history(trace: Trace | None, topology: Topology, secret: str) -> None:
    """Refuse an exported history, unless a statement shows that this bank has not paid its first row."""
    row = trace.first_row if trace else {}
    try:
        tx_id, sender = str(parse_tx_id(row["id"])), int(row["sender"])
        paid_at = datetime.fromisoformat(row["time"])
    except KeyError, ValueError:
        return  # it is no export
    async with BankClient(topology, secret, name="bench") as client:
        try:
            page = await client.statement(sender, since=paid_at, until=paid_at + timedelta(milliseconds=1))
        except UnknownAccountError:
            return
    is_own = any(line.id == tx_id for line in page.results)
    if is_own or page.next or not page.complete:
        raise UsageError(
            f"--replay: this {'is' if is_own else 'may be'} the bank's own history, whose transfers would be "
            "paid again; replay it on a private bank, without --bank and --site"
        )


def warn_of_balances(trace: Trace, topology: Topology) -> None:
    if trace.balance > topology.initial_balance:
        to_stderr(
            f"warning: a payer needs up to {trace.balance:,} and accounts began with "
            f"{topology.initial_balance:,}: some payments may fail for lack of money"
        )


def with_trace(bench: BenchOptions, trace: Trace | None) -> BenchOptions:
    if trace is None:
        return bench
    return msgspec.structs.replace(bench, replay=trace.path, transactions=trace.transfers)


def outcome(trace: Trace, result: dict[str, Any], speed: float) -> dict[str, Any]:
    left_out = ("path", "first_named", "renumbering", "sampled_accounts", "first_row")
    return {
        **{name: value for name, value in msgspec.to_builtins(trace).items() if name not in left_out},
        "committed": result["committed"],
        "speed": speed,
    }


async def warn_of_crowding(trace: Trace | None, topology: Topology, secret: str | None) -> str:
    """Warn if one cluster gets far more than its share of a replayed file's load. Returns the warning, or "".

    ``secret`` is given for a running bank. Its nodes are then asked which cluster owns each account, since
    accounts may have moved.
    """
    if trace is None or not trace.numbered:
        return ""
    if secret is None:
        owners = ShardMap(topology).owners(trace.sampled_accounts)
    else:
        async with AdminClient(topology, secret) as admin:
            owners = await owners_now(topology, admin.ask_one, trace.sampled_accounts)
    if remark := crowding.remark(trace, owners, len(topology.clusters)):
        to_stderr(f"warning: {remark}")
    return remark


def remarks(trace: Trace, result: dict[str, Any], topology: Topology) -> list[str]:
    cluster = topology.initial_owner(trace.lowest)
    is_in_one_range = len(topology.clusters) > 1 and cluster == topology.initial_owner(trace.highest)
    if cluster is None or not is_in_one_range or result["cross_shard_pct"]:
        return []
    remark = (
        f"All accounts of the file, {trace.lowest:,} to {trace.highest:,}, lie in one cluster: only cluster "
        f"{cluster.id} worked, and no transfer crossed. With --epochs, the bank spreads them."
    )
    return [remark]


def describe_trace(trace: Trace, speed: float, has_book: bool = False) -> list[str]:
    first = (
        f"{printable(str(payer)):.20} to {printable(str(payee)):.20}: {amount}"
        for payer, payee, amount in (trace.first_named if has_book else trace.first)
    )
    lines = [*describe_reading(trace), f"  first: {', '.join(first)}"]
    if trace.renumbering:
        lines.append(f"  warning: {trace.renumbering}")
    if trace.may_be_dates:
        lines.append("  if these times are a spreadsheet's dates and not seconds, add --time-format days")
    if trace.numbered and not has_book:
        lines.append(f"  accounts: numbered 1 to {trace.accounts:,} in the order of their first appearance")
    elif trace.numbered:
        lines.append(f"  accounts: {trace.accounts:,} names; those of earlier files keep their numbers")
    return [*lines, f"  {describe_length(trace.length_s, speed)}"] if trace.times else lines


def describe_reading(trace: Trace) -> list[str]:
    columns = trace.columns
    unit = UNIT_NAMES.get(trace.power, f"units of 1e{-trace.power}")
    column_mapping = ", ".join(f"{field}={columns[field]}" for field in TRANSFER_FIELDS if field in columns)
    lines = [
        f"{trace.source}: {trace.transfers:,} transfers",
        f"  columns: {printable(', '.join(trace.names))}",
        f"  read as: {printable(column_mapping)}",
        f"  amounts in {unit}" + (f", times in {trace.times}" if trace.times else ""),
    ]
    if "amount" not in columns:
        lines.append("  no column of amounts: each transfer moves 1")
    if "time" not in columns:
        lines.append(
            "  no column of times is read: the transfers are sent in the file's order, at full speed"
        )
    if trace.times == TIME_OF_DAY:
        lines.append(
            "  the times have no date, so all are of one day; --columns time=none keeps the file's order"
        )
    if trace.like_times:
        option = f"--columns {shlex.quote(f'time={printable(trace.like_times)}')}"
        lines.append(f"  the column {quote_cell(trace.like_times)} looks like times; {option} reads them")
    if trace.may_be_amounts:
        lines.append(
            "  column 3 is sorted, so it is read as times; for amounts, add --columns from=1,to=2,amount=3"
        )
    if trace.clock:  # the name of a separate column with the time of day
        lines.append(f"  times of day: {printable(trace.clock)}")
    if trace.ignored_zone:
        zone = quote_cell(trace.ignored_zone)
        lines.append(f"  the times in {zone} are read as written: a change of the clocks is not noticed")
    if trace.reversed:  # payer and payee were swapped, as for cash deposits
        lines.append(
            f"  paid in: {trace.reversed:,} transfers, which go from the second account to the first"
        )
    if trace.left_out:
        reasons = ", ".join(f"{count:,} with {reason}" for reason, count in trace.left_out_for.items())
        lines.append(f"  left out: {reasons}; {trace.first_left_out}")
    if "an amount of zero" in trace.left_out_for:
        lines.append("  --zero-values count replays the rows of value 0, too")
    if trace.rounded:
        lines.append(f"  rounded: {trace.rounded:,} amounts")
    if trace.where:
        lines.append(f"  only the rows with {printable(trace.where)}")
    lines += [f"  warning: {remark}" for remark in trace.remarks]
    if trace.remarks and not trace.where:
        lines.append("  --where COLUMN=VALUE replays only the rows with that value")
    return lines
