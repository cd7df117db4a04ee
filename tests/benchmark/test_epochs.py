"""``bench --replay FILE --epochs N``, on generated traces with hubs, newcomers and drift."""

import argparse
import csv
import json
import re
import shlex
import sys
from itertools import product

import numpy as np
import pytest
from msgspec.structs import replace

from benchmarks import generated
from benchmarks import traces as traces_bench
from consensus.benchmark.epochs import payoff, report
from consensus.benchmark.epochs.options import missing_partitioner
from consensus.benchmark.epochs.record import Record
from consensus.cli.bench import main as bench_command
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.temporary_bank import topology_of

PLACEMENT_KEYS = ("cross_shard_pct", "load_imbalance_pct", "moves", "newcomers", "predicted_pct")


def options_of(*arguments):
    parser = argparse.ArgumentParser()
    bench_command.add_arguments(parser)
    return vars(parser.parse_args(list(map(str, arguments))))


@pytest.fixture(scope="module")
def trace(tmp_path_factory):
    path = tmp_path_factory.mktemp("traces") / "generated.csv"
    generated.write(path, generated.generate(6_000, 750))
    return path


@pytest.fixture
def bench(trace, capsys):
    def run(*arguments):
        status = bench_command.main(options_of("--replay", trace, "--epochs", 3, "--json", *arguments))
        output = capsys.readouterr()
        assert status == 0, output.err
        return json.loads(output.out)

    return run


def test_an_epoch_of_one_transfer_is_no_plural(tmp_path, capsys):
    (tmp_path / "two.csv").write_text("from,to\na,b\nb,c\n")
    assert bench_command.main(options_of("--replay", tmp_path / "two.csv", "--epochs", 2, "--dry-run")) == 0
    assert "2 epochs of 1 transfer\n" in "".join(capsys.readouterr())


def placements(result):
    return [[epoch[key] for key in PLACEMENT_KEYS] for epoch in result["epochs"]]


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
@pytest.mark.parametrize("sending", [(), ("--bulk", 0, "--transactions", 2_400)], ids=["bulks", "singles"])
def test_a_bank_measures_what_a_dry_run_counts(bench, tmp_path, sending):
    real = bench("--nodes", 1, "--names", tmp_path / "real.csv", *sending)
    dry = bench("--dry-run", "--names", tmp_path / "dry.csv", *sending)
    assert placements(real) == placements(dry) and real["summary"]["moves"] > 0
    assert (tmp_path / "real.csv").read_text() == (tmp_path / "dry.csv").read_text()
    assert real["conserved"] and real["replicas_agree"]
    assert real["committed"] == real["replay"]["transfers"]
    assert all(epoch["throughput_tps"] > 0 and epoch["p99_ms"] > 0 for epoch in real["epochs"])
    assert real["summary"]["throughput_with_moves_tps"] < real["summary"]["throughput_tps"]
    assert {epoch["throughput_tps"] for epoch in dry["epochs"]} == {None}


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
def test_retries_are_counted_and_a_single_failure_is_reported(bench, monkeypatch):
    submit, attempts = BankClient.submit, []

    async def fail_the_first_thrice(self, legs):
        attempts.append(legs)
        result = await submit(self, legs)
        return replace(result, outcome="aborted", reason="lock_timeout") if len(attempts) <= 3 else result

    monkeypatch.setattr(BankClient, "submit", fail_the_first_thrice)
    load = ("--bulk", 0, "--clients", 1, "--retries", 2, "--transactions", 150)
    result = bench("--clusters", 1, "--nodes", 1, *load)
    assert attempts[0] == attempts[1] == attempts[2]
    assert (result["aborted"], result["retried"]) == ({"lock_timeout": 1}, {"lock_timeout": 2})
    assert "moved no money" in result["explanation"][0]


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
def test_a_series_of_placements_ends_with_its_verdict(trace, tmp_path, capsys):
    load = ("--replay", trace, "--epochs", 2, "--clusters", 2, "--nodes", 1, "--rounds", 1)
    assert (
        bench_command.main(options_of(*load, "--vary", "placement=hash,ours", "--html", tmp_path / "r")) == 0
    )
    for text in (capsys.readouterr().out, (tmp_path / "r").read_text()):
        assert "6,000 transfers took" in text and payoff.IN_BULKS in text


def test_a_series_of_placements_is_drawn_over_the_epochs(trace, tmp_path, capsys):
    load = ("--replay", trace, "--epochs", 3, "--dry-run", "--rounds", 2, "--html", tmp_path / "r")
    assert bench_command.main(options_of(*load, "--vary", "placement=hash,ranges")) == 0
    body = (tmp_path / "r").read_text().partition("<header>")[2]
    assert capsys.readouterr().err.count("6,000 transfers") == body.count(trace.name) == 1
    assert body.count('"name":"ranges"') == 3 and body.count('"x":[1,2,3]') == 6
    assert set(re.findall(r"(\w+)=[\w/]+(?:,|</p>)", body)) == {
        "seed",
        "clusters",
        "accounts",
        "epochs",
        "newcomers",
    }


@pytest.mark.long
def test_the_table_of_a_folder_takes_chosen_placements_and_loads_in_turn(trace, tmp_path, capsys):
    options = f"--dry-run --epochs 2 --rounds 2 --vary cluster-delay=0,10 --csv {tmp_path}/runs.csv"
    assert traces_bench.main([str(trace.parent), *options.split(), "--compare", "hash", "hash,beside"]) == 0
    rows = csv.DictReader((tmp_path / "runs.csv").open())
    assert [(row["seed"], row["cluster_delay"], row["newcomers"]) for row in rows] == list(
        product("12", ("0.0", "10.0"), ("anywhere", "beside"))
    )
    assert capsys.readouterr().out.count(trace.name) == 4
    assert traces_bench.main([str(trace.parent), "--vary", "placement=ours,hash"]) == 2


def test_the_rule_for_newcomers_and_the_moves_each_have_their_gain(bench):
    ours, hashed = bench("--dry-run"), bench("--dry-run", "--placement", "hash")
    beside = bench("--dry-run", "--placement", "hash", "--newcomers", "beside")
    moved = bench("--dry-run", "--newcomers", "anywhere")
    across = [run["summary"]["cross_shard_pct"] for run in (ours, moved, beside, hashed)]
    assert across == sorted(across) and across[0] < 20 and 62 < across[-1] < 71
    assert hashed["summary"]["moves"] == beside["summary"]["moves"] == 0
    baseline = next(each for each in ours["baselines"] if each["name"] == "placed by hash")
    for key in ("cross_shard_pct", "load_imbalance_pct"):
        assert baseline[key] == [epoch[key] for epoch in hashed["epochs"]]


def test_a_plan_beyond_the_slack_blames_no_account_if_none_is_too_busy():
    (note,) = report.beyond_slack({"load_imbalance_pct": 13.6, "least_imbalance_pct": 0.0}, 5)
    assert note.endswith("exceeds the load slack of 5 %.")


def test_a_plan_beyond_the_slack_says_what_the_largest_hub_allows(bench, tmp_path):
    generated.write(tmp_path / "hub.csv", np.array([(0, 1 + row % 5) for row in range(60)]))
    arguments = ("--dry-run", "--replay", tmp_path / "hub.csv")
    result = bench(*arguments)
    assert result["summary"]["least_imbalance_pct"] == 50  # half of the accesses, against a third
    (note,) = result["notes"]
    assert all(figure in note for figure in ("200.0 %", " 5 %", "50.0 %"))
    assert bench(*arguments, "--clusters", 1)["notes"] == []
    assert report.tidy_rows(result)[1]["placed by partner, no moves: imbalance"] == 200
    assert "imbalance of 200 %" in report.sentences(result)[1]
    for baseline in result["baselines"]:  # as release 0.4 stored it
        del baseline["load_imbalance_pct"]
    assert "imbalance" not in report.sentences(result)[1] and len(report.tidy_rows(result)) == 3


def test_no_plan_sees_the_epoch_on_which_it_is_judged(bench, tmp_path):
    pairs = generated.generate(6_000, 750)
    pairs[4_000:] = generated.generate(2_000, 750, seed=1)
    generated.write(tmp_path / "other-end.csv", pairs)
    usual, other = bench("--dry-run"), bench("--dry-run", "--replay", tmp_path / "other-end.csv")
    assert placements(usual)[:2] == placements(other)[:2]
    for key in ("moves", "predicted_pct"):
        assert usual["epochs"][2][key] == other["epochs"][2][key]
    assert other["epochs"][2]["cross_shard_pct"] > 50


def test_the_files_agree_with_the_result(bench, tmp_path):
    files = ("--owners", tmp_path / "run.npz", "--csv", tmp_path / "run.csv", "--html", tmp_path / "run.html")
    result = bench("--dry-run", "--clusters", 64, *files)
    record = Record.read(tmp_path / "run.npz")
    rows = list(csv.DictReader((tmp_path / "run.csv").open()))
    for at, (epoch, row) in enumerate(zip(result["epochs"], rows, strict=True)):
        span, owners = slice(*record.starts[at : at + 2]), record.owners[at]
        crosses = owners[record.payers[span]] != owners[record.payees[span]]
        assert 100 * crosses.mean() == pytest.approx(epoch["cross_shard_pct"], abs=0.01)
        assert (float(row["cross_shard_pct"]), int(row["moves"])) == (
            epoch["cross_shard_pct"],
            epoch["moves"],
        )
    before, after = record.owners[:2]
    assert np.count_nonzero((before != after) & (before > 0)) == result["epochs"][1]["moves"]
    assert len(set(record.accounts)) == len(record.names)
    assert 'data-chart="epochs"' in (tmp_path / "run.html").read_text()


def test_a_full_cluster_passes_newcomers_on_and_the_result_says_so(bench, tmp_path):
    generated.write(tmp_path / "hub.csv", np.array([(0, payee) for payee in range(1, 30)]))
    result = bench("--dry-run", "--replay", tmp_path / "hub.csv", "--accounts", 30, "--move-price", 99)
    assert "20 newcomers found their cluster full" in result["explanation"][-1]


def test_ranges_follow_the_order_of_numbers(bench, tmp_path):
    (tmp_path / "edges.txt").write_text("100 9\n10 20\n3 1000\n")
    arguments = ("--replay", tmp_path / "edges.txt", "--names", tmp_path / "names.csv")
    bench("--dry-run", "--placement", "ranges", *arguments)
    clusters = {row["name"]: row["cluster"] for row in csv.DictReader((tmp_path / "names.csv").open())}
    assert clusters == {"3": "1", "9": "1", "10": "2", "20": "2", "100": "3", "1000": "3"}


def test_by_number_begins_with_the_ranges_of_the_files_bank(bench, tmp_path, capsys):
    path, names = tmp_path / "own.csv", tmp_path / "names.csv"
    path.write_text("sender,receiver\n" + "1,4\n5,7\n3,8\n" * 60)
    own = ("--replay", path, "--dry-run", "--newcomers", "by-number")
    bench(*own, "--accounts", 10, "--placement", "ranges", "--names", names)
    clusters = {row["name"]: row["cluster"] for row in csv.DictReader(names.open())}
    assert clusters == {"1": "1", "3": "1", "4": "1", "5": "2", "7": "2", "8": "3"}
    moved = bench(*own, "--accounts", 10)
    assert moved["baselines"][0]["cross_shard_pct"] == [33.33] * 3
    assert moved["epochs"][0]["cross_shard_pct"] == 33.33 and moved["epochs"][-1]["cross_shard_pct"] == 0
    for size, message in (((), "as many accounts"), (("--accounts", 7), "8 is no account")):
        assert bench_command.main(options_of(*own, "--epochs", 3, *size)) == 2
        assert message in capsys.readouterr().err


def test_a_function_and_a_command_get_the_same_traffic_and_limits(bench, tmp_path):
    (tmp_path / "mine.py").write_text(
        "def place(traffic):\n    print('noise')\n"
        "    return [load % traffic.clusters for load in traffic.loads]\n"
    )
    (tmp_path / "program.py").write_text(
        "import sys\n"
        "lines, owners = (open(path).read().splitlines() for path in sys.argv[1:3])\n"
        "nets, vertices, kind = map(int, lines[0].split())\n"
        "assert (kind, len(owners), len(lines)) == (11, vertices, 1 + nets + vertices)\n"
        "print(*(int(load) % int(sys.argv[3]) for load in lines[1 + nets :]))\n"
    )
    command = shlex.join([sys.executable, str(tmp_path / "program.py")])
    by_function, by_command = (
        bench("--dry-run", "--max-moves", 200, "--placement", placement)
        for placement in (f"python:{tmp_path}/mine.py:place", f"command:{command}")
    )
    assert placements(by_function) == placements(by_command)
    assert [epoch["moves"] for epoch in by_function["epochs"]] == [0, 200, 200]


def test_a_placement_that_wins_by_using_one_cluster_is_called_out(bench, tmp_path):
    (tmp_path / "mine.py").write_text("def place(traffic):\n    return [0] * len(traffic.owners)\n")
    result = bench("--dry-run", "--placement", f"python:{tmp_path}/mine.py:place")
    assert result["summary"]["load_imbalance_pct"] > 190
    assert any("2 of 2 plans broke the limit" in sentence for sentence in result["explanation"])


@pytest.mark.parametrize("partitioner", ["metis", "mtkahypar"])
def test_installed_partitioners_take_part_and_others_say_how_to_install(bench, trace, capsys, partitioner):
    if missing_partitioner(partitioner):
        assert (
            bench_command.main(options_of("--replay", trace, "--epochs", 3, "--placement", partitioner)) == 2
        )
        assert "pip install" in capsys.readouterr().err
    else:
        assert bench("--dry-run", "--placement", partitioner)["summary"]["cross_shard_pct"] < 20


OLD_PYMETIS = """
import os
Options = dict
def part_graph(count, *, xadj, adjncy, vweights, eweights, recursive, options):
    os.write(1, b"a warning of the C library\\n")
    assert {type(number) for number in (*xadj, *adjncy, *vweights, *eweights)} == {int}
    return 0, [vertex % count for vertex in range(len(xadj) - 1)]
"""


@pytest.mark.parametrize(
    ("source", "works"),
    [
        (OLD_PYMETIS, True),
        (OLD_PYMETIS.replace("% count", "+ count"), False),
        ("import os; os.kill(os.getpid(), 9)", False),
        ("import a_library_that_is_missing", False),
    ],
    ids=["old and talkative", "wrong", "crashes", "broken"],
)
def test_installed_metis_does_not_break_other_runs(trace, tmp_path, monkeypatch, capfd, source, works):
    (tmp_path / "pymetis.py").write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    arguments = ("--replay", trace, "--epochs", 2, "--dry-run", "--json", "--placement")
    assert bench_command.main(options_of(*arguments, "hash")) == 0
    result = json.loads(capfd.readouterr().out)
    assert any("METIS" in baseline["name"] for baseline in result["baselines"]) == works
    assert any("METIS" in note for note in result["notes"]) != works
    if not works:
        assert bench_command.main(options_of(*arguments, "metis")) != 0
        assert "metis" in capfd.readouterr().err.lower()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--epochs", 0), "--dry-run: goes with --epochs only"),
        (("--epochs", -1), "epochs: must be 0 to 1,000"),
        (("--transactions", 2), "only 2 transfers"),
        (("--sweep",), "--sweep: does not go"),
        (("--clusters", 65), "must be 1 to 64"),
        (("--accounts", 100), "the bank 100 accounts"),
        (("--fade", "nan"), "fade: must be 0 to 1"),
        (("--placement", "best"), "must be one of ours"),
        (("--placement", "command:false"), "ended with status 1"),
        (("--placement", "command:echo"), "it gave 5 clusters for"),
        (("--placement", "python:{}/none.py:place"), "there is no file"),
        (("--placement", "python:{}/mine.py:other"), "has no function other"),
        (("--placement", "python:{}/mine.py:fails"), "line 1: ZeroDivisionError"),
        (("--placement", "python:{}/mine.py:too_high"), "it gave '3'; the clusters are 0 to 2"),
    ],
)
def test_bad_input_is_refused_in_one_line(trace, tmp_path, capsys, arguments, message):
    (tmp_path / "mine.py").write_text("fails = lambda t: 1 / 0\ntoo_high = lambda t: [3] * len(t.owners)\n")
    arguments = [str(argument).format(tmp_path) for argument in arguments]
    assert bench_command.main(options_of("--replay", trace, "--epochs", 3, "--dry-run", *arguments)) == 2
    assert message in capsys.readouterr().err.splitlines()[-1]


def test_vary_takes_placements_and_clusters(bench):
    runs = bench("--dry-run", "--vary", "placement=hash,ranges", "--vary", "clusters=2,4", "--rounds", 1)[
        "runs"
    ]
    across = {(run["placement"], run["clusters"]): run["cross_shard_pct"] for run in runs}
    assert len(across) == 4 and across["hash", 2] < 55 < 70 < across["hash", 4]


def test_the_ring_scatters_names_and_moves_none(bench):
    summary = bench("--dry-run", "--placement", "ring", "--clusters", 4)["summary"]
    assert 70 < summary["cross_shard_pct"] < 80 and summary["moves"] == 0


def test_the_table_of_a_folder_names_what_it_skipped(trace, tmp_path, capsys):
    (tmp_path / "trace.csv").write_bytes(trace.read_bytes())
    (tmp_path / "notes.txt").write_text("nothing to replay\n")
    assert traces_bench.main([str(tmp_path), "--dry-run", "--rounds", "1", "--epochs", "2"]) == 1
    output = capsys.readouterr()
    lines = [[cell.strip() for cell in line.split("|")[1:4]] for line in output.out.splitlines()]
    assert ["trace.csv", "ours", "beside"] in lines and ["trace.csv", "hash", "anywhere"] in lines
    assert "notes.txt" in output.err.splitlines()[-1]


@pytest.mark.process
@pytest.mark.usefixtures("small_journals")
async def test_names_hold_for_later_files_until_a_reset(tmp_path, monkeypatch):
    topology, folder = topology_of(clusters=2, nodes=3, accounts=20, balance=100), tmp_path / "bank"

    async def replay(rows, *arguments):
        (tmp_path / "day.csv").write_text(f"payer,payee,amount\n{rows}")
        files = ("--replay", tmp_path / "day.csv", "--names", tmp_path / "names.csv")
        result = await bench_command.measure(options_of(*files, "--bank", folder, "--warmup", 0, *arguments))
        return result, {row["name"]: int(row["account"]) for row in csv.DictReader(files[3].open())}

    async with LocalBank(topology, folder) as bank:
        monkeypatch.setattr(bench_command, "running_bank", lambda _: (topology, bank.secret))
        result, first = await replay("0xAA,bob,5\n")
        assert first == {"0xaa": 1, "bob": 2} and "only cluster 1 worked" in result["explanation"][-1]
        assert "numbered in their order" in result["explanation"][-2]
        _, second = await replay("eve,fay,7\n0xaa,bob,9\n")
        assert second == {"eve": 3, "fay": 4, **first}
        result, third = await replay("bob,gil,1\nhal,ian,2\n", "--epochs", 1)
        assert third == {"bob": 2, "gil": 5, "hal": 11, "ian": 12}
        assert "Without effect: warmup" in result["explanation"][-1]
        async with BankClient(topology, bank.secret) as client:
            assert await client.balances([1, 2, 3, 5]) == {1: 86, 2: 113, 3: 93, 5: 101}
        async with AdminClient(topology, bank.secret) as admin:
            await admin.reset()
            await admin.call(3, "fail")
        result, afresh = await replay("eve,0xaa,1\n")
        assert afresh == {"eve": 1, "0xaa": 2}
        assert result["replicas_agree"] and result["conserved"] and result["audit"]["down"] == [3]
