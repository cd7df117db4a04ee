"""The load generator: random operations, arrival times, replayed files, and the metrics of a run.

A transfer is represented by its *legs*: (sender, -amount, receiver, amount).
"""

import random
import time
from collections import Counter
from itertools import islice, pairwise
from pathlib import Path
from statistics import mean, pstdev

import pytest

from consensus.benchmark.distribution import DISTRIBUTIONS, picker, shares
from consensus.benchmark.due import Due
from consensus.benchmark.generator import Accounts, Generator, LoadError, Mix
from consensus.benchmark.metrics import Latencies, RunMetrics
from consensus.benchmark.pace import arrivals
from consensus.benchmark.replay.trace import open_transfers
from consensus.client.results import ReadValues, TxResult
from consensus.protocol.topology_file import generate
from consensus.protocol.types import TxId

TOPOLOGY = generate(accounts=90)  # three clusters; cluster 2 has accounts 31 to 60


def make_generator(mix: Mix, seed: int = 1, cluster: int = 2) -> Generator:
    return Generator(Accounts(TOPOLOGY, mix, seed), cluster, mix, str(seed))


def test_transfers_stay_in_the_cluster_and_sum_to_zero() -> None:
    generator = make_generator(Mix())
    transfers = [generator.legs() for _ in range(2_000)]
    assert all(debit == -credit and sender != receiver for sender, debit, receiver, credit in transfers)
    assert {amount for *_, amount in transfers} == set(range(1, 11))
    assert (
        {sender for sender, *_ in transfers}
        == {receiver for _, _, receiver, _ in transfers}
        == set(range(31, 61))
    )


def test_same_seed_gives_same_transfers() -> None:
    def draw_transfers(seed: int) -> list[tuple[int, ...]]:
        generator = make_generator(Mix(cross_pct=50, distribution="zipf"), seed)
        return [generator.legs() for _ in range(20)]

    assert draw_transfers(1) == draw_transfers(1) != draw_transfers(2)


def test_share_of_reads_follows_the_mix() -> None:
    generator = make_generator(Mix(read_pct=25))
    share = sum(generator.is_read() for _ in range(10_000)) / 10_000
    assert 0.22 < share < 0.28
    generator_without_reads = make_generator(Mix())
    assert not any(generator_without_reads.is_read() for _ in range(100))
    assert 31 <= generator.account() <= 60


def test_share_of_cross_shard_transfers_follows_the_mix() -> None:
    generator = make_generator(Mix(cross_pct=30))
    transfers = [generator.legs() for _ in range(10_000)]
    assert all(31 <= sender <= 60 for sender, *_ in transfers)
    remote_receivers = [receiver for _, _, receiver, _ in transfers if not 31 <= receiver <= 60]
    assert 0.27 < len(remote_receivers) / len(transfers) < 0.33
    assert set(remote_receivers) == {*range(1, 31), *range(61, 91)}


def test_intra_shard_transfers_need_two_accounts_per_cluster() -> None:
    with pytest.raises(LoadError, match="a transfer needs two"):
        Accounts(generate(accounts=3), Mix(cross_pct=50), 1)
    # One account per cluster is enough if all transfers cross shards.
    Accounts(generate(accounts=3), Mix(cross_pct=100), 1)


def test_cross_shard_transfers_need_two_clusters() -> None:
    with pytest.raises(LoadError, match="cross-shard: needs two clusters"):
        Accounts(generate(clusters=1), Mix(cross_pct=1), 1)


def count_accesses(distribution: str, account_count: int, skewness: float = 1.0) -> list[int]:
    """Draw 20,000 times among ``account_count`` accounts, and return the hits per account, highest first."""
    pick = picker(distribution, account_count, skewness=skewness, seed="s")
    next_random = random.Random(1).random
    hits_by_account = Counter(pick(next_random) for _ in range(20_000))
    assert hits_by_account.keys() <= set(range(account_count))
    return [hits for _, hits in hits_by_account.most_common()]


def test_zipf_accesses_follow_zipfs_law() -> None:
    access_counts = count_accesses("zipf", 100)
    harmonic_sum = sum(1 / k for k in range(1, 101))
    for rank in (1, 2, 5):
        assert access_counts[rank - 1] / 20_000 == pytest.approx(1 / rank / harmonic_sum, rel=0.1)
    assert max(count_accesses("zipf", 100, skewness=0.0)) < 300, "an exponent of 0 is uniform"
    assert count_accesses("zipf", 100, skewness=2.0)[0] > 11_000


def test_hotspot_sends_80_percent_of_accesses_to_hot_accounts() -> None:
    """The hot accounts are the most popular tenth."""
    access_counts = count_accesses("hotspot", 100)
    assert sum(access_counts[:10]) / 20_000 == pytest.approx(0.8, abs=0.02)
    assert len(access_counts) == 100


@pytest.mark.parametrize("count", [1, 20])
@pytest.mark.parametrize("distribution", DISTRIBUTIONS)
def test_shares_are_those_of_the_picker(distribution: str, count: int) -> None:
    pick, draw = picker(distribution, count, skewness=1.2, seed="1"), random.Random(1).random
    picked = Counter(pick(draw) for _ in range(20_000))
    seen = [picked[index] / 20_000 for index in range(count)]
    assert seen == pytest.approx(shares(distribution, count, 1.2, "1"), abs=0.01)


def test_unknown_distribution_is_not_taken_for_another() -> None:
    with pytest.raises(ValueError, match="latest"):
        shares("latest", 10, 1.0, "")
    with pytest.raises(ValueError, match="latest"):
        picker("latest", 10)


def test_same_seed_gives_same_hot_accounts() -> None:
    pickers = [picker("hotspot", 1_000, seed="1/2") for _ in range(2)]
    # A random number of 0.3 always selects a hot account.
    hot_accounts = [{pick(lambda: 0.3) for _ in range(5)} for pick in pickers]
    assert hot_accounts[0] == hot_accounts[1]
    assert hot_accounts[0] != {picker("hotspot", 1_000, seed="1/3")(lambda: 0.3)}


@pytest.mark.parametrize("kind", ["poisson", "constant"])
def test_arrivals_have_the_requested_rate_and_spread(kind: str) -> None:
    schedule = list(islice(arrivals(500.0, kind, "1"), 5_000))
    assert schedule == list(islice(arrivals(500.0, kind, "1"), 5_000))
    assert all(earlier.at_s <= later.at_s for earlier, later in pairwise(schedule))
    assert schedule[-1].at_s == pytest.approx(10.0, rel=0.05)
    gaps_s = [later.at_s - earlier.at_s for earlier, later in pairwise(schedule)]
    # Poisson arrivals have exponential gaps, whose standard deviation equals their mean.
    relative_spread = pstdev(gaps_s) / mean(gaps_s)
    assert relative_spread == pytest.approx(1.0 if kind == "poisson" else 0.0, abs=0.1)


def test_replay_is_sorted_by_time(tmp_path: Path) -> None:
    file = tmp_path / "transfers.csv"
    file.write_text("\ufeffTime,from,to,amount,note\n7.5,1,2,3,b\n7.0,4,5,6,a\n")
    assert list(open_transfers(str(file)).dues()) == [Due(0.0, (4, -6, 5, 6)), Due(0.5, (1, -3, 2, 3))]


@pytest.mark.parametrize("separator_line", ["", "sep=;\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_replay_reads_semicolons_and_decimal_commas(
    tmp_path: Path, separator_line: str, encoding: str
) -> None:
    file = tmp_path / "transfers.csv"
    file.write_text(f"{separator_line}time;from;to;amount\n7,5;1;2;3\n7;4;5;6\n", encoding)
    assert list(open_transfers(str(file)).dues()) == [Due(0.0, (4, -6, 5, 6)), Due(0.5, (1, -3, 2, 3))]
    file.write_text(f"{separator_line}time;from;to;amount\n7,5;1;2;x\n", encoding)
    with pytest.raises(LoadError, match="line 3" if separator_line else "line 2"):
        list(open_transfers(str(file)).dues())


@pytest.mark.parametrize(
    ("text", "match"),
    [
        ("time,from,to\n", "has 0 transfers"),
        ('time,from,to,amount\n"1,5",2,3,4\n', "line 2: could not convert"),
        ("time,from,to,amount\n", "has 0 transfers"),
        ("time,from,to,amount\n1,2,3,4\n1,2,x,4\n", "line 3"),
        ("time,from,to,amount\n1,2,2,4\n", "line 2: needs"),
        ("time,from,to,amount\nnan,1,2,4\n", "line 2: needs"),
        ("time,from,to,amount\n1,2\n", "line 2"),
    ],
)
def test_invalid_replay_file_is_refused_with_the_reason(tmp_path: Path, text: str, match: str) -> None:
    file = tmp_path / "transfers.csv"
    file.write_text(text)
    with pytest.raises(LoadError, match=match):
        list(open_transfers(str(file)).dues())


def test_missing_replay_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(LoadError, match="cannot be read"):
        list(open_transfers(str(tmp_path / "none.csv")).dues())


def test_latency_report_has_mean_and_percentiles() -> None:
    latencies = Latencies()
    assert latencies.report()["p99"] is None
    for ms in range(1, 1001):
        latencies.add(ms)
    report = latencies.report()
    assert report["mean"] == 500.5
    for name, expected_ms in (("p50", 500), ("p95", 950), ("p99", 990), ("p999", 999)):
        assert report[name] == pytest.approx(expected_ms, rel=0.002)


def test_no_percentile_exceeds_the_maximum() -> None:
    metrics = RunMetrics()
    for ms in (1.234, 123.457, 98_765.431):
        metrics.reads.latency.add(ms)
    latency = metrics.latency()
    assert (latency["p50"], latency["p95"], latency["p999"], latency["max"]) == (
        123.457, 98_765.431, 98_765.431, 98_765.431,
    )  # fmt: skip
    assert max(ms for _, ms in metrics.distribution()) == 98_765.431
    assert metrics.all_latencies().quantile(0.999) == latency["p999"]


def make_tx_result(outcome: str, reason: str | None = None, clusters: tuple[int, ...] = (1,)) -> TxResult:
    """A transaction result with a latency of 4 ms."""
    return TxResult(TxId(bytes(16), 1), outcome, reason, clusters, (), None, 0, 4.0)


def test_only_commits_and_answered_reads_count_as_throughput() -> None:
    metrics = RunMetrics()
    metrics.start(time.monotonic())
    for tx_result in (
        make_tx_result("committed"),
        make_tx_result("committed", clusters=(1, 2)),
        make_tx_result("aborted", "insufficient_funds"),
        make_tx_result("unknown"),
        make_tx_result("refused", "overloaded"),
    ):
        metrics.record_transfer(tx_result, tx_result.latency_ms)
    # Both reads have a latency of 2 ms.
    metrics.record_read(ReadValues("ok", None, 1, 1, {}, 0, 2.0), 2.0)
    metrics.record_read(ReadValues("refused", "unavailable", 1, 0, {}, 0, 2.0), 2.0)
    report = metrics.report(0.5)
    assert metrics.finished_count == 7
    assert report["throughput_tps"] == 6.0  # two commits and one read in 0.5 s
    assert (report["committed"], report["reads"], report["unknown"]) == (2, 1, 1)
    assert report["aborted"] == {"insufficient_funds": 1}
    assert report["refused"] == {"overloaded": 1, "unavailable": 1}
    assert (report["transfers"], report["attempts"]) == (5, 5)
    for kind in ("intra", "cross", "read"):
        assert report["by_kind"][kind]["throughput_tps"] == 2.0
    assert report["by_kind"]["read"]["latency_ms"]["mean"] == 2.0
    assert report["by_kind"]["cross"]["latency_ms"]["max"] == 4.0
    assert report["by_outcome"]["aborted"]["mean"] == 4.0
    assert sum(report["timeline"]["succeeded"]) == 3
    assert len(report["timeline"]["succeeded"]) == 5
