"""Fills the site with one object of every kind, so that every URL has something to show."""

from typing import Any, NamedTuple

from bankweb.runs.records import now
from tests.site.fakes import Answer, FakeWorker, Site, until

TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}


class Populated(NamedTuple):
    """The result of :func:`populate`."""

    examples: dict[str, Any]
    """A valid value for each URL parameter, by parameter name."""
    transfer_answer: Answer
    """The response to posting :data:`TRANSFER`."""


async def populate(site: Site, workers: dict[int, FakeWorker]) -> Populated:
    """Create a transfer, a run of test sets, a recording and finished jobs."""
    from bankweb.orchestration.node_connections import connections
    from bankweb.testsets import runs

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    for worker in workers.values():
        _set_up_replies(worker)
    transfer_answer = await site.post("/api/transactions/", TRANSFER)
    columns = {"senders": [5, 7], "receivers": [6, 8], "amounts": [1, 99]}
    bulk_answer = await site.post(
        "/api/transactions/bulk/", columns, headers={"Idempotency-Key": "populated"}
    )
    run_id = (await site.post("/api/testsets/", {"file": "one-node.csv"})).json["id"]
    await site.post(f"/api/testsets/{run_id}/next/")
    await until(lambda: runs.runs().get(run_id).state == "ready")
    trace = (
        b'{"v":1,"run":"r","src":"sim","sha":"","seed":1,"topology":{"clusters":[]},"t0":1,"truncated":false}\n'
        b'{"q":1,"ts":2,"k":"tx.apply","n":1,"tx":"%b","s":1,"outcome":"committed"}\n'
        % transfer_answer.json["id"].encode()
    )
    recording_answer = await site.post(
        "/api/recordings/", trace, headers={"content-type": "application/x-ndjson"}
    )
    examples = {
        "account": 1,
        "node": 1,
        "cluster": 1,
        "run": run_id,
        "digest": "0" * 64,
        "bulk_id": bulk_answer.json["id"],
        "tx_id": transfer_answer.json["id"],
        "recording": recording_answer.json["id"],
        **await _create_finished_jobs(),
    }
    return Populated(examples, transfer_answer)


def _set_up_replies(worker: FakeWorker) -> None:
    """Give the worker a reply to each command with which the site inspects a node."""
    from consensus.node.access_stats import AccessRecords

    worker.set_audit_replies(300, [[worker.node, 10, 1, 0, ""]])
    owned = range(1, 31) if worker.status["cluster"] == 1 else range(31, 61)

    def summary(**bounds: int) -> dict[str, int]:
        count = sum(bounds["from"] <= account <= bounds["to"] for account in owned)
        return {"count": count, "min": 10, "max": 10, "total": 10 * count}

    worker.answers |= {
        "accounts": {"applied": 3, "accounts": [[account, 10, 0, 0] for account in owned], "next": None},
        "counters": {"transactions_total": 1},
        "latency": {},
        "views": {"views": []},
        "log": {"entries": [], "next": None},
        "locks": {
            "locks": [{"account": 1, "tx": "ab-1", "coordinator": 2}],
            "waiting": [{"tx": "ab-2", "accounts": [1]}],
        },
        "wal": {
            "records": [{"account": 1, "delta": -3, "tx": "ab-1", "prepared_in": 4}],
            "unfinished": [{"tx": "ab-3", "number": 3, "commit": True, "participants": [2]}],
        },
        "access": AccessRecords().document(0, 0, 0, 10),
        "map": {"moved": 1, "rows": [[1, 2, 1]], "next": None},
        "summary": summary,
    }


async def _create_finished_jobs() -> dict[str, Any]:
    """Store a finished redistribution, lab verdict, benchmark and partition. Return their ids."""
    from bankweb.benchmarks.models import Benchmark
    from bankweb.benchmarks.models import records as benchmarks
    from bankweb.lab.models import Verdict
    from bankweb.lab.models import records as verdicts
    from bankweb.redistribution import records as redistributions
    from bankweb.redistribution.models import Partition, Redistribution
    from bankweb.redistribution.partitioning.partitions import records as partitions
    from consensus.benchmark.metrics import RunMetrics

    figures = {"cross_shard_pct": 60.0, "load_imbalance_pct": 1.0, "account_imbalance_pct": 0.0, "window": 9}
    plan = {"moves": [[1, 1, 2, 5, 0, 5, 6]], "table": [], "method": "flat", "snapshot": {"nets": []}}
    redistribution = Redistribution(
        key="ab" * 16,
        status="done",
        origin="hand",
        actor="somebody",
        created=redistributions.now(),
        before=figures,
        plan=redistributions.packed(plan),
        events=redistributions.packed([{"k": "hg.level", "level": 1}]),
        series=[[1.0, 60.0, 1, 20.0, None]],
    )
    await redistributions.add(redistribution)
    finished_job_fields = {"created": now(), "actor": "somebody", "name": "x", "status": "done"}
    simulation_parameters = {"seed": 1, "last": 1, "steps": 5_000, "scenario": ""}
    verdict = Verdict(
        **finished_job_fields,
        kind="simulation",
        parameters=simulation_parameters,
        result={"failures": [], "runs": []},
    )
    await verdicts.add(verdict)
    result = {**RunMetrics().report(1.0), "parameters": {}, "conserved": True, "replicas_agree": True}
    benchmark = Benchmark(**finished_job_fields, bank="private", parameters={}, result=result)
    await benchmarks.add(benchmark)
    partition_parameters = {
        "parts": 2,
        "imbalance_pct": 3,
        "seed": 0,
        "vertices": 2,
        "nets": 1,
        "pins": 2,
        "file": "gone.hgr",
    }
    partition = Partition(
        **finished_job_fields, parameters=partition_parameters, result={"cut": 1, "km1": 1, "sizes": [1, 1]}
    )
    await partitions.add(partition)
    return {
        "redistribution": redistribution.key,
        "verdict": verdict.pk,
        "benchmark": benchmark.pk,
        "partition": partition.pk,
    }
