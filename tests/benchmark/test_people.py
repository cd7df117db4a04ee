"""A load whose transfers mostly stay inside communities of accounts, and the CSV export of a result.

The argument ``people`` is the seed that decides which accounts form a community.
"""

import csv
import io

from consensus.benchmark import csvfile
from consensus.benchmark.communities import CommunityGenerator, Traffic, TransferSampler
from consensus.benchmark.generator import Mix
from consensus.benchmark.metrics import RunMetrics


def test_most_transfers_stay_inside_a_community() -> None:
    generator = CommunityGenerator(TransferSampler(300, people=7, seed=1), Mix(amount_max=5), seed=1)
    same_seed_generator = CommunityGenerator(
        TransferSampler(300, people=7, seed=1), Mix(amount_max=5), seed=1
    )
    other_seed_generator = CommunityGenerator(
        TransferSampler(300, people=7, seed=2), Mix(amount_max=5), seed=2
    )
    transfers = [generator.legs() for _ in range(5_000)]
    assert (
        transfers
        == [same_seed_generator.legs() for _ in range(5_000)]
        != [other_seed_generator.legs() for _ in range(5_000)]
    )
    community = Traffic("planted", 300, 7).community
    # Traffic numbers its accounts from 0, whereas the bank numbers them from 1.
    inside_count = sum(community[payer - 1] == community[payee - 1] for payer, _, payee, _ in transfers)
    assert 0.87 < inside_count / len(transfers) < 0.93
    for payer, debit, payee, credit in transfers:
        assert payer != payee and 1 <= payer <= 300 and 1 <= payee <= 300
        assert debit + credit == 0 and 1 <= credit <= 5


def test_share_of_reads_follows_the_mix() -> None:
    generator = CommunityGenerator(TransferSampler(60, people=1, seed=1), Mix(read_pct=25), seed=1)
    assert 200 < sum(generator.is_read() for _ in range(1_000)) < 300
    assert 1 <= generator.account() <= 60


def test_csv_export_has_parameters_results_and_timeline() -> None:
    metrics = RunMetrics()
    metrics.start(0.0)
    metrics.intra.succeeded = 3
    metrics.intra.latency.add(1.5)
    result = {**metrics.report(1.0), "parameters": {"clients": 5}, "conserved": True, "replicas_agree": True}
    rows = list(csv.reader(io.StringIO(csvfile.text(result))))
    assert rows[0] == ["section", "name", "value"]
    assert ["parameter", "clients", "5"] in rows and ["result", "committed", "3"] in rows
    assert ["intra", "latency_ms.p50", "1.5"] in rows
    assert sum(row[0] == "timeline" for row in rows) == 10


def test_payers_belong_to_the_cluster_of_their_generator() -> None:
    sampler = TransferSampler(300, people=7, seed=1)
    cluster_by_account = {account: 1 + account // 101 for account in range(1, 301)}
    cluster_1_generator, cluster_2_generator = (
        CommunityGenerator(sampler, Mix(), 1, cluster, cluster_by_account.get) for cluster in (1, 2)
    )
    for generator, payer_cluster in ((cluster_1_generator, 1), (cluster_2_generator, 2)):
        transfers = [generator.legs() for _ in range(500)]
        assert all(cluster_by_account[payer] == payer_cluster for payer, *_ in transfers)
        assert len({cluster_by_account[payee] for _, _, payee, _ in transfers}) == 3, (
            "payees can be in any cluster"
        )
    # Move all accounts to cluster 2.
    cluster_by_account.update(dict.fromkeys(cluster_by_account, 2))
    assert all(cluster_1_generator.legs()[0] for _ in range(30_000)), (
        "transfers are still generated for an empty cluster"
    )
