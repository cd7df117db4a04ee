"""A site on which something of everything is there, so that each address has something to show."""

from __future__ import annotations

from typing import Any, NamedTuple

from bankweb.runs.records import now
from tests.site.fakes import Answer, FakeWorker, Site, until

TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}


class Populated(NamedTuple):
    """``examples``: a value for each parameter of an address, by name."""

    examples: dict[str, Any]
    sent: Answer
    """The answer to a transfer."""


async def populate(site: Site, workers: dict[int, FakeWorker]) -> Populated:
    """Fill ``site``."""
    from bankweb.orchestration.node_connections import connections
    from bankweb.testsets import runs

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    for worker in workers.values():
        _answer_all(worker)
    sent = await site.post("/api/transactions/", TRANSFER)
    run = (await site.post("/api/testsets/", {"file": "one-node.csv"})).json["id"]
    await site.post(f"/api/testsets/{run}/next/")
    await until(lambda: runs.runs().get(run).state == "ready")
    trace = (
        b'{"v":1,"run":"r","src":"sim","sha":"","seed":1,"topology":{"clusters":[]},"t0":1,"truncated":false}\n'
        b'{"q":1,"ts":2,"k":"tx.apply","n":1,"tx":"%b","s":1,"outcome":"committed"}\n'
        % sent.json["id"].encode()
    )
    kept = await site.post("/api/recordings/", trace, headers={"content-type": "application/x-ndjson"})
    examples = {
        "account": 1,
        "node": 1,
        "cluster": 1,
        "run": run,
        "tx_id": sent.json["id"],
        "recording": kept.json["id"],
        **await _rows(),
    }
    return Populated(examples, sent)


def _answer_all(worker: FakeWorker) -> None:
    from consensus.node.access_stats import AccessRecords

    worker.hold(300, [[worker.node, 10, 1, 0, ""]])
    worker.answers |= {
        "accounts": {"applied": 3, "accounts": [[1, 10, 0, 0]], "next": None},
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
        "summary": {"count": 1, "min": 1, "max": 1, "total": 1},
    }


async def _rows() -> dict[str, Any]:
    """A redistribution, a verdict, a benchmark and a partition that are over."""
    from bankweb.benchmarks.models import Benchmark
    from bankweb.benchmarks.records import records as benchmarks
    from bankweb.lab.models import Verdict
    from bankweb.lab.records import records as verdicts
    from bankweb.redistribution import records as redistributions
    from bankweb.redistribution.models import Partition, Redistribution
    from bankweb.redistribution.partitions import records as partitions
    from consensus.benchmark.metrics import RunMetrics

    figures = {"cross_shard_pct": 60.0, "load_imbalance_pct": 1.0, "account_imbalance_pct": 0.0, "window": 9}
    plan = {"moves": [[1, 1, 2, 5, 0, 5, 6]], "table": [], "method": "flat", "snapshot": {"nets": []}}
    moved = Redistribution(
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
    await redistributions.add(moved)
    over = {"created": now(), "actor": "somebody", "name": "x", "status": "done"}
    asked = {"seed": 1, "last": 1, "steps": 5_000, "scenario": ""}
    judged = Verdict(**over, kind="simulation", parameters=asked, result={"failures": [], "runs": []})
    await verdicts.add(judged)
    result = {**RunMetrics().report(1.0), "parameters": {}, "conserved": True, "replicas_agree": True}
    measured = Benchmark(**over, bank="private", parameters={}, result=result)
    await benchmarks.add(measured)
    asked = {
        "parts": 2,
        "imbalance_pct": 3,
        "seed": 0,
        "vertices": 2,
        "nets": 1,
        "pins": 2,
        "file": "gone.hgr",
    }
    divided = Partition(**over, parameters=asked, result={"cut": 1, "km1": 1, "sizes": [1, 1]})
    await partitions.add(divided)
    return {
        "redistribution": moved.key,
        "verdict": judged.pk,
        "benchmark": measured.pk,
        "partition": divided.pk,
    }
