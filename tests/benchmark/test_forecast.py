"""What ``bench`` says before a run: the aborts that it foresees, and the options that have no effect."""

from collections import Counter

import pytest

from consensus.benchmark.explain import describe_load
from consensus.benchmark.forecast import OPERATIONS_MAX, drawn_operations, forecast
from consensus.benchmark.operations import Operation
from consensus.benchmark.options import build_options
from consensus.benchmark.parameters import PRESETS
from consensus.cli.bench.main import bench_options, main
from consensus.cli.bench.unused import unused_options
from consensus.cli.common.command import UsageError
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import SiteBackend
from consensus.protocol.topology_file import generate
from tests.benchmark.test_command import parse_bench_arguments

BANK = generate(clusters=2, nodes=3, accounts=600, balance=10)


async def no_answer(node, command, **arguments):
    return None


def pairs(**given):
    operations = drawn_operations(BANK, build_options({"transactions": 3_000, **given}))
    return [operation.legs[::2] for operation in operations]


async def test_transfers_are_paid_in_order_with_the_balances_of_any_node_that_answers():
    async def ask(node, command, ids):
        return {"accounts": [[1, 3, 0, 0], [400, 0, 0, 0]]} if node == 3 else None

    legs = [(400, -2, 1, 2), (1, -3, 400, 3), (400, -2, 1, 2), (1, -3, 401, 3), (401, -10, 402, 10)]
    operations = [Operation("read", reads=(5,)), *(Operation("transfer", legs=each) for each in legs)]
    assert await forecast(BANK, ask, operations) == (5, 1, 2, True)


@pytest.mark.parametrize("given", [*({"preset": name} for name in PRESETS), {"bulk": 70}], ids=str)
async def test_every_load_is_foreseen(given):
    load = build_options({**given, "transactions": 300, "amount": 1_000})
    expected = await forecast(BANK, no_answer, drawn_operations(BANK, load))
    assert bool(expected.warning(load)) == (given.get("preset") not in ("read-only", "ycsb-c"))


def test_a_long_load_is_drawn_only_in_part():
    assert len(drawn_operations(BANK, build_options({"transactions": 10**9}))) == OPERATIONS_MAX
    assert len(drawn_operations(BANK, build_options({"rate": 10, "duration": 3}))) == 30


@pytest.mark.parametrize("bulk", [0, 100])
def test_a_seed_of_the_transfers_keeps_the_groups_and_the_popular_accounts(bulk):
    def shared(first, second):
        return len(set(first) & set(second))

    groups = {"preset": "communities", "bulk": bulk}
    usual = pairs(**groups)
    assert usual == pairs(**groups, transfer_seed=1) != pairs(**groups, transfer_seed=2)
    assert shared(usual, pairs(**groups, transfer_seed=2)) > 5 * shared(usual, pairs(**groups, seed=2))
    skewed = [pairs(distribution="zipf", bulk=bulk, transfer_seed=seed) for seed in (0, 2)]
    first, second = (dict(Counter(payer for payer, _ in each).most_common(2)).keys() for each in skewed)
    assert first == second and skewed[0] != skewed[1]


def test_a_load_in_bulks_is_described_as_such():
    assert "one call of 500 transfers after the other" in describe_load(build_options({"bulk": 500}))


@pytest.mark.parametrize(
    ("arguments", "unused"),
    [
        ("--site http://127.0.0.1 --accounts 90 --clients 3", ["--accounts"]),
        ("--bank var --clusters 3 --balance 100000", ["--clusters", "--balance"]),
        ("--accounts 90 --clusters 2 --cross-shard 20 --json", []),
        ("--preset communities --cross-shard 20", ["--cross-shard"]),
        ("--replay a.csv --amount 1 --speed 9", ["--amount"]),
        ("--quick --rounds 2 --token x", ["--quick", "--token", "--rounds"]),
        ("--max-age-ms 5 --arrivals constant", ["--max-age-ms", "--arrivals"]),
        ("--max-age-ms 5 --consistency bounded --arrivals constant --rate 5", []),
    ],
)
def test_options_without_effect_are_named(arguments, unused):
    options = parse_bench_arguments(*arguments.split())
    facts = [line.partition(" no effect")[0] for line in unused_options(options, bench_options(options))]
    assert [word.rstrip(",") for word in " ".join(facts).split() if word.startswith("--")] == unused


@pytest.fixture
def said_before_sending(tmp_path, monkeypatch, capsys):
    """What ``bench --site`` prints about a file, if the site's bank has 20,000 accounts."""

    async def request(self, method, path, *_):
        if path != "clusters/":
            raise BackendError("the test ends here")
        return {"results": [{"last_account": 10_000}, {"last_account": 20_000}]}

    def said(rows):
        file = tmp_path / "a.csv"
        file.write_text(f"timestamp,sender,receiver,amount\n{rows}")
        main(parse_bench_arguments("--site", "http://127.0.0.1", "--token", "x", "--replay", str(file)))
        return capsys.readouterr().err

    monkeypatch.setattr(SiteBackend, "_request", request)
    return said


def test_no_numbers_are_announced_that_the_site_has_yet_to_give(said_before_sending):
    said = said_before_sending("1,dora,emil,2\n")
    assert "first: dora to emil: 2" in said and "numbered 1 to" not in said
    said = said_before_sending("1,15000,7,2\n")
    assert "first: 15000 to 7: 2" in said and "accounts:" not in said


@pytest.mark.parametrize("cell", ["7O8", "70800", "0708", "0"])
def test_the_cell_that_turns_account_numbers_into_names_is_quoted(said_before_sending, cell):
    rows = "".join(f"{row},{row},{row + 1},3\n" for row in range(1, 200))
    said = said_before_sending(f"{rows}200,707,{cell},3\n")
    assert f"warning: The cell '{cell}' is no account from 1 to 20,000" in said
    assert "warning" not in said_before_sending(rows) + said_before_sending(f"1,ann,bob,1\n2,7,{cell},1\n")


@pytest.mark.parametrize("epochs", [(), ("--epochs", "1")])
@pytest.mark.parametrize(
    ("balance", "is_raised"), [((), False), (("--balance", "10"), True), (("--balance", "200000"), False)]
)
def test_a_balance_that_a_replay_raises_is_named(tmp_path, monkeypatch, capsys, epochs, balance, is_raised):
    def no_bank(_topology):
        raise UsageError("the test ends here")

    for module in ("bench.main", "bench.epochs"):
        monkeypatch.setattr(f"consensus.cli.{module}.private_bank", no_bank)
    file = tmp_path / "a.csv"
    file.write_text("time,from,to,amount\n0,1,2,200000\n")
    main(parse_bench_arguments("--replay", str(file), *epochs, *balance))
    said = capsys.readouterr().err
    assert "the test ends here" in said
    assert ("--balance has no effect: a private bank begins with 200,000" in said) == is_raised
