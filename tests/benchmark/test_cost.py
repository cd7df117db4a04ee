"""The benchmark that measures CPU time on an in-process bank counts the same work in every run."""

from consensus.benchmark.cost import Bench
from consensus.protocol.topology_file import generate


def test_transfers_commit_and_the_work_is_the_same_every_time() -> None:
    def run_and_count() -> tuple[Bench, tuple[float, ...]]:
        bench = Bench(generate(accounts=90, balance=1_000), clients=20, cross_pct=50.0)
        bench.run(20)
        cost = bench.cost(100)
        return bench, (cost.messages, cost.message_bytes, cost.journal_bytes, cost.slots, cost.committed)

    bench, first_counts = run_and_count()
    _, second_counts = run_and_count()
    assert first_counts == second_counts
    committed_count = first_counts[-1]
    assert committed_count >= 100
    assert bench.drain() == 90 * 1_000  # the total of all balances
