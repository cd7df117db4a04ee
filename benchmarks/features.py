"""The rows of ``make bench-wide``: each finished feature, through each of its interfaces."""

import io
import json
import random
import re
import secrets
import sqlite3
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from typing import Any, Final, NamedTuple

import openpyxl

from benchmarks.swept_bank import SweptBank
from consensus.cli.common.command import UsageError

START: Final = "a start, to the first page"
KEYED: Final = "a transfer with a key"
PERSONAL: Final = "a transfer with a personal token"
AGED: Final = "a transfer beside 50,000 keys, while others expire"
XLSX: Final = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"
PAGES: Final = """/ /transactions/ /transactions/?q=1 /transactions/?q=rent /accounts/1/ /consensus/1/
    /shards/clusters/ /benchmarks/ /lab/ /lab/step/ /lab/scenarios/ /testsets/ /recordings/ /shards/"""
LOOKUPS: Final = """accounts/1/ accounts/1/replicas/ accounts/?limit=1000 accounts/summary/?to=10 clusters/
    accounts/1/statement/ nodes/ nodes/1/db/ nodes/1/log/?limit=1 nodes/1/locks/ views/ performance/ metrics/
    shard-map/ recordings/ transactions/ transactions/?account=1 transactions/?outcome=aborted
    transactions/bulk/ transactions/?reference=rent&account=2 transactions/?reference=rent&outcome=aborted
    map/now/ transactions/committed/"""
SURVEYS: Final = """accounts/summary/ audit/ audit/?totals=1 nodes/1/export/ accounts/1/statement.csv map/
    map/accounts/1/ map/traffic/ access-stats/"""
"""Unlike the others, these read all accounts or all recent transfers."""
_COPY_KEY: Final = """
    WITH RECURSIVE copies(number) AS (SELECT 1 UNION ALL SELECT number + 1 FROM copies WHERE number < ?)
    INSERT INTO ledger_claim (actor, key, body_hash, tx_ids, answer, created, incarnation)
    SELECT actor, lower(hex(randomblob(16))), body_hash, tx_ids, answer, datetime('now', ?), incarnation
    FROM copies, (SELECT * FROM ledger_claim LIMIT 1)
"""


class Feature(NamedTuple):
    """``grows`` says whether its job is ten times as large in the larger bank. Some can run only once."""

    name: str
    work: Callable[[], object]
    grows: bool = True
    is_repeatable: bool = True


def _transfers(bank: SweptBank, usual: int, payer: int = 0) -> list[tuple[int, int, int]]:
    """They are drawn anew in each run, so that nothing can be tuned to them."""
    pairs = (random.sample(range(3, bank.accounts + 1), 2) for _ in range(usual * bank.scale))
    return [(payer or sender, receiver, 1) for sender, receiver in pairs]


def _items(rows: list[tuple[int, int, int]], reference: str = "") -> list[dict[str, Any]]:
    return [{"sender": a, "receiver": b, "amount": amount, "reference": reference} for a, b, amount in rows]


def _csv(rows: list[tuple[int, int, int]]) -> bytes:
    return ("sender,receiver,amount\n" + "".join(f"{a},{b},{amount}\n" for a, b, amount in rows)).encode()


def _workbook(rows: list[tuple[int, int, int]], coloured_rows: int = 0) -> bytes:
    book, file = openpyxl.Workbook(), io.BytesIO()
    for row in rows:
        book.worksheets[0].append(row)
    for number in range(len(rows), len(rows) + coloured_rows):
        book.worksheets[0].cell(number + 1, 3).number_format = "0"
    book.save(file)
    return file.getvalue()


def give_a_past(bank: SweptBank) -> None:
    for item in _items([(1, 2, 1), *_transfers(bank, 200, payer=1)], "rent"):
        bank.ask("/api/transactions/", item)
    for _ in range(3):
        bank.ask("/api/transactions/batch/", _items(_transfers(bank, 1_000), "rent"))
    bank.ask("/api/transactions/bulk/", _csv(_transfers(bank, 5_000, payer=1)), "text/csv")


def _age(bank: SweptBank) -> None:
    """Write into the site's database the keys of a busy day, and some that the site has yet to delete."""
    with closing(sqlite3.connect(bank.data / "site.sqlite3", timeout=60)) as database, database:
        database.execute("PRAGMA cache_size=-200000")  # KiB, for the index of random keys
        database.executemany(_COPY_KEY, [(20_000 * bank.scale, "-2 days"), (50_000 * bank.scale, "0 days")])


def _reading(bank: SweptBank) -> Iterator[Feature]:
    surveys = [f"/api/{each}" for each in SURVEYS.split()]
    for path in (*PAGES.split(), *(f"/api/{each}" for each in LOOKUPS.split()), *surveys):
        yield Feature(f"GET {path}", partial(bank.ask, path), grows=path in surveys)
    [newest, *_] = json.loads(bank.ask("/api/recordings/"))["results"]
    for part, grows in {"state": False, "events?limit=100": False, "export": True}.items():
        yield Feature(
            f"a recording's {part}", partial(bank.ask, f"/api/recordings/{newest['id']}/{part}"), grows
        )


def _paying(bank: SweptBank) -> Iterator[Feature]:
    def post(path: str, body: Any, kind: str = "application/json", token: str = "") -> Callable[[], bytes]:
        return partial(bank.ask, f"/api/transactions/{path}", body, kind, token)

    [single], rows = _items([(1, 2, 1)]), _transfers(bank, 5_000)
    yield Feature("a batch of 1,000", post("batch/", _items(_transfers(bank, 1_000))))
    yield Feature(
        "a batch of 1,000 from one payer", post("batch/", _items(_transfers(bank, 1_000, 1), "pay"))
    )
    columns = dict(zip(("senders", "receivers", "amounts"), zip(*rows, strict=True), strict=True))
    yield Feature("a bulk of 5,000 as JSON", post("bulk/", columns))
    yield Feature("a bulk of 5,000 as CSV", post("bulk/", _csv(rows), "text/csv"))
    yield Feature("a bulk of 5,000 as a workbook", post("bulk/", _workbook(rows), XLSX))
    padded = _workbook(rows[:3], 20_000 * bank.scale)
    yield Feature("a workbook with 20,000 empty rows", post("bulk/", padded, XLSX))
    form = partial(bank.submit, "/transactions/", "/transactions/bulk/", file=_csv(rows))
    yield Feature("the preview of 5,000 on the page", lambda: form(key=secrets.token_hex(16)))
    user, password = {"username": "sweep", "is_superuser": "on"}, secrets.token_hex(16)
    bank.submit(*["/admin/auth/user/add/"] * 2, **user, password1=password, password2=password)
    bank.submit("/transactions/", "/sign-in/", username="sweep", password=password)
    [token] = re.findall(r"<code>(person-\w+)", bank.submit(*["/tokens/"] * 2, name="a", days="1").decode())
    yield Feature(KEYED, post("", single), grows=False)
    yield Feature(PERSONAL, post("", single, token=token), grows=False)
    _age(bank)
    yield Feature(AGED, post("", single), grows=False)


def _calling(bank: SweptBank) -> Iterator[Feature]:
    bank.python(f"n, columns = {bank.scale}, {list(zip(*_transfers(bank, 5_000), strict=True))}")
    for client in ("folder", "url"):
        for call in ("transfer(1, 2, 1)", "balance(1)", "statement(1, limit=50)"):
            yield Feature(f"{client}.{call}", partial(bank.python, f"{client}.{call}"), grows=False)
        for call in ("balances(range(1, 300 * n))", "statement(1)", "transfer_many(*columns)"):
            yield Feature(f"{client}.{call}", partial(bank.python, f"{client}.{call}"))


def _commands(bank: SweptBank) -> Iterator[Feature]:
    rows, header = _transfers(bank, 5_000), "Set Number,Transactions,Live Nodes\n"
    commands = [f"({a % 9_000 + 1}, {b % 9_000 + 1}, 1)" for a, b, _ in rows]
    files = {
        "pay.csv": _csv(rows).decode(),
        "sets.csv": header + "".join(f'{i // 100},"{each}",[n1]\n' for i, each in enumerate(commands)),
        "cell.csv": f'{header}1,"{" ".join(commands)}",[n1]',
        "trace.csv": "time,from,to,amount\n"
        + "".join(f"{i},{a},{b},1\n" for i, (a, b, _) in enumerate(rows)),
        "graph.hgr": f"{len(rows)} {bank.accounts}\n" + "".join(f"{a} {b}\n" for a, b, _ in rows),
    }
    for name, text in files.items():
        (bank.folder / name).write_text(text, encoding="ascii")
    yield Feature("--help", partial(bank.command, "--help"), grows=False)
    yield Feature("POST /api/testsets/", partial(bank.ask, "/api/testsets/", {"content": files["sets.csv"]}))
    for typed in ("PrintBalance(1)", "PrintDB", "load pay.csv --allow-repeats"):  # random rows may recur
        shell = partial(bank.command, "bankshell --site {site}", typed)
        yield Feature(f"bankshell: {typed}", shell, typed != "PrintBalance(1)", is_repeatable=False)
    for line in (
        "testset sets.csv --check", "testset cell.csv --check", "partition graph.hgr --k 3 --output part",
        "bench --bank data --replay trace.csv --speed 1e9 --bulk 50000", "history all.csv --bank data",
        "backup bank.zip --bank data", "restore bank.zip --bank data",
    ):  # fmt: skip
        yield Feature(line.partition(" --")[0], partial(bank.command, line), is_repeatable=False)
    simulate = partial(bank.command, f"simulate --seed 1 --steps {2_000 * bank.scale}")
    yield Feature("simulate 2,000 steps", simulate, is_repeatable=False)


def redistribute(bank: SweptBank, path: str, **body: Any) -> None:
    state = json.loads(bank.ask(f"/api/{path}", body))
    while not state["ended"]:
        time.sleep(0.2)
        newest = json.loads(bank.ask("/api/redistributions/?limit=3"))["results"]  # without all the moves
        [state] = [each for each in newest if each["id"] == state["id"]]
    if state["status"] != "done":
        raise UsageError(f"{path} is {state['status']}: {state['reason']}")


def _operating(bank: SweptBank) -> Iterator[Feature]:
    move = partial(redistribute, bank)
    count = 40_000 * bank.scale
    bank.command(f"bench --bank data --preset communities --transactions {count} --bulk 10000")
    once = partial(Feature, is_repeatable=False)
    yield once("a redistribution", partial(move, "redistributions/", dry_run=False))
    yield once("adding a cluster", partial(bank.ask, "/api/clusters/", {}))
    yield once("filling it", partial(move, "clusters/4/fill/", dry_run=False))
    yield once("draining the first", partial(move, "clusters/1/drain/"))


def _opening(bank: SweptBank) -> Iterator[Feature]:
    for client in ("folder", "url"):
        for call in (
            "open_accounts()",
            "transfer(1, {}.open_accounts().opened[0], 1)",
            "open_accounts(4096)",
        ):
            statement = f"{client}.{call.format(client)}"
            yield Feature(
                statement, partial(bank.python, statement), grows=False, is_repeatable="4096" not in call
            )


def _starting(bank: SweptBank) -> Iterator[Feature]:
    bank.close()
    yield Feature(START, bank.start, is_repeatable=False)
    yield Feature("a reset", partial(bank.ask, "/api/reset/", {}), is_repeatable=False)


GROUPS: Final = {
    "read": _reading, "client": _calling, "pay": _paying, "move": _operating, "command": _commands,
    "open": _opening, "start": _starting,
}  # fmt: skip
