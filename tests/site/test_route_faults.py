"""Every route that acts on the bank must respond truthfully, even if a fault interrupts it.

Faults are injected at *points*: the awaits at which the site reaches outside its process. Just before or just
after a point, the database fails, a connection is cut, or the site's process is killed.

The test's client retries after a 503 and looks up the id of a 202. After a broken connection, it retries only
a request with an Idempotency-Key. A 503 must have changed no node, and a 504 must have an id. The final
response is then compared with the bank, the nodes, and the database as the restarted site finds it.
Every ``retry`` of a payment is compared with the balances, and so is what its reference finds.

``make deep`` tries every fault at every point. CI tries a sample: at least one fault per request.
"""

import asyncio
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from itertools import combinations
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import AsyncMock

import pytest
from django.conf import settings

from consensus.protocol.messages.client import Outcome
from consensus.protocol.types import Ballot, TxId
from tests.site.database_faults import KINDS, DatabaseFaults
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Answer, Site
from tests.site.route_faults import (
    CUT,
    KILLED,
    Bank,
    FaultInjector,
    Machines,
    end_process,
    kill_and_restart_site,
    watch_writes,
)
from tests.site.route_world import PAYING_ROUTES, PREPARED_ID, RequestSpec, World, refusal_reason
from tests.site.routes import routes

type Setup = Callable[[World], Awaitable[Any]]
"""Creates what a request needs, and returns the id to put in its URL."""


class Scenario(NamedTuple):
    """An action that a client can request.

    Attributes:
        specs: the alternative requests for the action, such as a REST call and a form.
        log_command: its command in the action log; "" for transactions and plans, which store their actor.
        transfers: the (sender, receiver, amount) of each transfer that it makes.
        opens: it opens account 61.
    """

    specs: tuple[RequestSpec, ...]
    log_command: str = ""
    setup: Setup | None = None
    transfers: tuple[tuple[int, int, int], ...] = ()
    opens: bool = False


class Fault(NamedTuple):
    """A database fault at the access numbered ``point``, or ``killed`` or ``cut`` at the named ``point``."""

    kind: str
    point: Any
    after: bool


# --- setups ------------------------------------------------------------------------------------------


def after_requests(*specs: RequestSpec) -> Setup:
    """Return a setup that sends these requests in order and returns the first id in their responses."""

    async def setup(world: World) -> Any:
        first_id = None
        for spec in specs:
            answer = await world.send_once(spec, first_id)
            assert answer is not None
            assert answer.status == 200, answer.text
            first_id = first_id or answer.json.get("id")
            await world.wait_for_idle_state()
        return first_id

    return setup


async def start_blocked_set(world: World) -> Any:
    """Start a test set that cannot finish, so that it can be stopped."""
    FakeBench.gate = asyncio.Event()
    return await after_requests(UPLOAD_SETS, NEXT_SET)(world)


async def send_refused_bulk(world: World) -> str:
    """Send a bulk request of which nothing runs, because the first transfer does not reach the bank."""
    world.injector.plan(CUT, "submit")
    answer = await world.send_once(RequestSpec("api-bulks", COLUMNS, key="k"), None)
    assert answer is not None and answer.json["state"] == "incomplete"
    await world.wait_for_idle_state()
    return str(answer.json["id"])


async def lose_a_key(world: World) -> None:
    world.bank.keyed.add(lost := TxId(b"k" * 16, 2))
    world.bank.stored[lost] = Outcome(0, 1, 0, Ballot(1, 1), ())


async def upload_table(world: World) -> str:
    world.bank.incarnation = 1  # as the workers say
    answer = await world.send_once(UPLOAD, None)
    assert answer is not None and answer.status == 302
    return answer.headers["location"].split("/")[-2]


async def store_done_redistribution(world: World) -> str:
    """Store a finished redistribution that moved account 1 from cluster 1 to cluster 2."""
    from bankweb.redistribution import records
    from consensus.redistribution.mover import MoveBatch

    key = await after_requests(PLAN)(world)
    row = await records.find(key)
    await records.save_part(row, MoveBatch(0, 1, 2, (1,), "flipped", (1,), 0.0, 1.0))
    await records.change(row, status="done", started=records.now(), ended=records.now(), moved=1)
    return str(key)


async def store_drain(world: World) -> None:
    from bankweb import store
    from bankweb.identity import action_log
    from bankweb.redistribution.drains import drains

    await drains().begin(2, store.writer().write_together, action_log.entry("", "cluster-drain", {}, "begun"))


async def empty_cluster_2(world: World) -> None:
    from bankweb.redistribution.traffic import gatherer

    await gatherer().gather()
    for account in range(31, 61):
        gatherer().placement.update(account, 1, 1)


# --- scenarios -----------------------------------------------------------------------------------------

TRANSFERS = ((1, 2, 3), (3, 40, 4))
BATCH = [{"sender": sender, "receiver": receiver, "amount": amount} for sender, receiver, amount in TRANSFERS]
COLUMNS = dict(zip(("senders", "receivers", "amounts"), zip(*TRANSFERS, strict=True), strict=True))
TABLE = "".join(f"{sender},{receiver},{amount}\n" for sender, receiver, amount in TRANSFERS)
FIRST_TRANSFER = BATCH[0]
REFERENCED = [{**item, "reference": f"of {item['sender']}"} for item in BATCH]
UPLOAD = RequestSpec("bulk-upload", {"file": TABLE}, key="k")
CSV = 'Set Number,Transactions,Live Nodes\n1,"(1, 2, 3)",[n1]\n2,(1),[n1]\n'
UPLOAD_SETS = RequestSpec("api-testsets", {"content": CSV, "clusters": 1, "nodes": 1, "accounts": 60})
NEXT_SET = RequestSpec("api-testset-next", None, (PREPARED_ID,))
PLAN = RequestSpec("api-redistributions", {"dry_run": True})
APPLY = RequestSpec("api-redistribution-apply", None, (PREPARED_ID,))
PAUSE = RequestSpec("api-redistribution-pause", None, (PREPARED_ID,))
MOVE = RequestSpec("api-move", {"accounts": [1], "to": 2})
DRAIN = RequestSpec("api-cluster-drain", None, (2,))
BENCH = RequestSpec("api-benchmarks", {"bank": "shown", "duration": 1})
LAB_JOB = RequestSpec("api-verdicts", {"kind": "simulation"})
CUT_LINK = RequestSpec("api-links", {"from": 1, "to": 2, "cut": True})
TRIGGER_SETTINGS = {"high_pct": 30, "low_pct": 20, "load_high_pct": 60, "window_s": 30}


def node_scenario(action: str, earlier_action: str = "") -> Scenario:
    specs = (RequestSpec(f"api-node-{action}", None, (1,)), RequestSpec("node-action", None, (1, action)))
    setup = after_requests(RequestSpec(f"api-node-{earlier_action}", None, (1,))) if earlier_action else None
    return Scenario(specs, action, setup)


def rest_and_form(route: str, setup: Setup) -> Scenario:
    """A scenario with a REST call and an empty form. ``route`` is also its command in the action log."""
    return Scenario(
        (RequestSpec(f"api-{route}", None, (PREPARED_ID,)), RequestSpec(route, None, (PREPARED_ID,))),
        route,
        setup,
    )


SCENARIOS = {
    "transaction": Scenario(
        (
            RequestSpec("api-transactions", FIRST_TRANSFER),
            RequestSpec("api-transactions", FIRST_TRANSFER, key="k"),
            RequestSpec("transactions", FIRST_TRANSFER, key="k"),
            RequestSpec("api-transactions", REFERENCED[0]),
            RequestSpec("api-transactions", REFERENCED[0], key="k"),
        ),
        transfers=TRANSFERS[:1],
    ),
    "opening": Scenario(
        (
            RequestSpec("api-accounts", {"count": 1}),
            RequestSpec("api-accounts", {"count": 1}, key="k"),
            RequestSpec("accounts", {"count": 1}, key="k"),
        ),
        opens=True,
    ),
    "batch": Scenario(
        tuple(
            RequestSpec("api-transaction-batch", body, key=key)
            for body in (BATCH, REFERENCED)
            for key in ("", "k")
        ),
        transfers=TRANSFERS,
    ),
    "bulk": Scenario((RequestSpec("api-bulks", COLUMNS, key="k"),), transfers=TRANSFERS),
    "upload": Scenario((UPLOAD,)),
    "confirmed upload": Scenario(
        (RequestSpec("bulk", {"shown_in": "1"}, (PREPARED_ID,), key="k"),),
        setup=upload_table,
        transfers=TRANSFERS,
    ),
    "dropped bulk": Scenario(
        (
            RequestSpec("api-bulk", None, (PREPARED_ID,), "DELETE"),
            RequestSpec("bulk", {"do": "drop"}, (PREPARED_ID,)),
        ),
        "bulk-drop",
        send_refused_bulk,
    ),
    "rest of a bulk": Scenario(
        (RequestSpec("bulk", None, (PREPARED_ID,), key="k"),), setup=send_refused_bulk, transfers=TRANSFERS
    ),
    "accepted loss": Scenario(
        (RequestSpec("api-accept-lost-keys"), RequestSpec("lost-keys")), "lost-keys-accept", lose_a_key
    ),
    "ambient": Scenario(
        (RequestSpec("api-ambient", {"on": True}), RequestSpec("ambient", {"on": "1"})), "ambient"
    ),
    "fail": node_scenario("fail"),
    "recover": node_scenario("recover", "fail"),
    "kill": node_scenario("kill"),
    "restart": node_scenario("restart", "kill"),
    "pause": node_scenario("pause"),
    "resume": node_scenario("resume", "pause"),
    "counters": Scenario((RequestSpec("api-performance-reset"),), "reset-counters"),
    "link": Scenario((CUT_LINK, RequestSpec("link-fault", {"source": 1, "target": 2, "cut": "on"})), "link"),
    "heal": Scenario((RequestSpec("api-heal"), RequestSpec("heal")), "heal", after_requests(CUT_LINK)),
    "heal a cluster": Scenario(
        (RequestSpec("heal-cluster", None, (1,)),), "recover", node_scenario("recover", "fail").setup
    ),
    "reset": Scenario(
        (RequestSpec("api-reset"), RequestSpec("reset"), RequestSpec("api-reset", {"forget_keys": True})),
        "reset",
    ),
    "file": Scenario((UPLOAD_SETS, RequestSpec("testsets", {"shipped": "one-node.csv"})), "testset"),
    "next set": rest_and_form("testset-next", after_requests(UPLOAD_SETS)),
    "all sets": rest_and_form("testset-all", after_requests(UPLOAD_SETS)),
    "skip set": rest_and_form("testset-skip", after_requests(UPLOAD_SETS)),
    "stop set": rest_and_form("testset-stop", start_blocked_set),
    "reshard": rest_and_form("testset-reshard", after_requests(UPLOAD_SETS, NEXT_SET)),
    "release": rest_and_form("testset-release", after_requests(UPLOAD_SETS, NEXT_SET)),
    "plan": Scenario((PLAN, RequestSpec("redistributions", {"do": "plan"}))),
    "own partition": Scenario((RequestSpec("api-redistribution-partition", b"0\n1\n" * 30),)),
    "automatic": Scenario(
        (
            RequestSpec("api-automatic", {"on": True}),
            RequestSpec("redistributions", {"do": "automatic", "on": "1", **TRIGGER_SETTINGS}),
        ),
        "redistribution-automatic",
    ),
    **{
        f"{command} a redistribution": rest_and_form(f"redistribution-{command}", setup)
        for command, setup in {
            "apply": after_requests(PLAN),
            "pause": after_requests(PLAN, APPLY),
            "resume": after_requests(PLAN, APPLY, PAUSE),
            "abort": after_requests(PLAN, APPLY),
            "rollback": store_done_redistribution,
        }.items()
    },
    "move": Scenario((MOVE, RequestSpec("move", {"accounts": "1", "to": "2"})), "redistribution-move"),
    "drain": Scenario((DRAIN, RequestSpec("cluster-drain", None, (2,))), "cluster-drain"),
    "rejoin": Scenario(
        (RequestSpec("api-cluster-rejoin", None, (2,)), RequestSpec("cluster-rejoin", None, (2,))),
        "cluster-rejoin",
        store_drain,
    ),
    "fill": Scenario((RequestSpec("api-cluster-fill", None, (2,)),), "cluster-fill", empty_cluster_2),
    "plan to fill": Scenario((RequestSpec("cluster-fill", None, (2,)),), "", empty_cluster_2),
    "benchmark": Scenario(
        (BENCH, RequestSpec("benchmarks", {"bank": "shown"}), RequestSpec("redistributions", {"do": "load"})),
        "benchmark",
    ),
    "dropped file": Scenario(
        (RequestSpec("redistributions", {"do": "replay", "trace": f"sender,receiver,amount\n{TABLE}"}),),
        "benchmark",
    ),
    "benchmark again": Scenario(
        (RequestSpec("benchmark-again", None, (PREPARED_ID,)),), "benchmark", after_requests(BENCH)
    ),
    "cancel benchmark": Scenario(
        (
            RequestSpec("api-benchmark", None, (PREPARED_ID,), "DELETE"),
            RequestSpec("benchmark-cancel", None, (PREPARED_ID,)),
            RequestSpec("experiment-end", {"page": "/benchmarks/{id}/"}),
        ),
        "benchmark-cancel",
        after_requests(BENCH),
    ),
    "scenario": Scenario(
        (
            RequestSpec("api-scenarios", {"name": "kill-the-leader", "bank": "shown"}),
            RequestSpec("scenario", {"bank": "shown"}, ("kill-the-leader",)),
        ),
        "scenario",
    ),
    "lab": Scenario(
        (LAB_JOB, RequestSpec("lab"), RequestSpec("lab-verify", {"faults": "kill"}), RequestSpec("report")),
        "lab",
    ),
    "lab again": Scenario(
        (
            RequestSpec("verdict-repeat", None, (PREPARED_ID,)),
            RequestSpec("verdict-again", None, (PREPARED_ID, 1)),
        ),
        "lab",
        after_requests(LAB_JOB),
    ),
    "cancel in the lab": Scenario(
        (
            RequestSpec("api-verdict", None, (PREPARED_ID,), "DELETE"),
            RequestSpec("verdict-cancel", None, (PREPARED_ID,)),
        ),
        "lab-cancel",
        after_requests(LAB_JOB),
    ),
}
EXEMPT_ROUTES = {
    "api-recordings", "api-recording", "recordings", "recording-save", "recording-delete", "recording",
    "recording-upload", "recording-rename", "step-record",
    "lessons", "lesson-delete", "verdict-next", "verdict-answer", "api-verdict-next",
    "api-partitions", "api-partition", "partitions", "partition", "partition-cancel", "by-hand",
    "sign-in", "sign-out", "tokens", "token-revoke", "cluster", "consensus-first", "consensus", "help",
    "people", "person", "api-clusters", "cluster-add", "start-over", "move-effect", "api-loaded", "books",
    "api-renewals", "api-cluster-retire", "cluster-retire", "api-cluster-resize", "cluster-resize",
}  # fmt: skip
"""Routes that need no scenario: they do not change the bank, or they treat a POST like a GET.

``verdict-next`` only lets a lab job continue. That job acts on the bank through other routes. The supervisor
adds a cluster and starts over, and the tests ``test_growth.py`` and ``test_start_over.py`` kill it meanwhile.
Retiring stores nothing in the site, and ``test_retiring.py`` interrupts it.
"""


# --- the driver ----------------------------------------------------------------------------------------


@pytest.fixture
def bank() -> Bank:
    return Bank(accounts=60, balance=10)


@pytest.fixture
async def world(
    bank: Bank, site: Site, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[World]:
    bank.injector = FaultInjector()
    machines = Machines(bank.injector)
    install_fakes(monkeypatch, bank.injector, machines)
    await site.sign_in()
    await site.get("/reset/", token=None)  # sets the CSRF cookie
    yield World(site, bank, database, machines)
    await end_process(bank.injector)


def install_fakes(monkeypatch: pytest.MonkeyPatch, injector: FaultInjector, machines: Machines) -> None:
    """Replace the processes and nodes that the site calls with fakes, and shorten the site's waits."""
    from bankweb.decisions import write_until_stored
    from bankweb.redistribution import pages
    from bankweb.runs import records
    from bankweb.runs.processes import Processes
    from bankweb.runs.records import CANCELLED, RUNNING, now
    from bankweb.testsets import runs
    from consensus.supervisor import control_socket

    async def run_job(self: Any, row: Any) -> None:
        await write_until_stored(lambda: self._records.change(row, status=RUNNING, started=now()))
        # A real job takes time to exit when cancelled. This one exits once the cancel request is answered.
        while not self._cancelled or injector.has_pending_request:  # noqa: ASYNC110
            await asyncio.sleep(0.002)
        await self._store_end(row, status=CANCELLED)

    async def open_bench(topology: Any) -> FakeBench:
        injector.reach_point("bench")
        return await FakeBench.open(topology)

    async def make_plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        figures = {"cross_shard_pct": 66.0, "load_imbalance_pct": 1.0, "account_imbalance_pct": 0.0}
        figures["window"] = 3
        plan = {"status": "planned", "reason": "", "id": "d", "moves": [[1, 1, 2, 1, 0, 1, 1]], "table": []}
        return {**plan, "method": "flat", "before": figures, "predicted": dict(figures)}, []

    async def adopt(*_: Any) -> dict[str, Any]:
        return (await make_plan())[0]

    async def ask_node(node: int, name: str, **_: Any) -> Any:
        return {"leads": True, "over": False, "phase": "taken"} if name == "move" else None

    watch_writes(monkeypatch, injector)
    monkeypatch.setattr(
        records, "PROCESS_STARTED", records.PROCESS_STARTED
    )  # each simulated start changes it
    monkeypatch.setattr("bankweb.orchestration.processes._socket_path", lambda: Path(__file__))
    monkeypatch.setattr(control_socket, "ask", machines.answer_as_supervisor)
    monkeypatch.setattr("bankweb.ledger.lookup.steps.QUIET_S", 0.01)
    monkeypatch.setattr("bankweb.ledger.lookup.clips.WAITS_MAX", 1)
    monkeypatch.setattr(Processes, "_run", run_job)
    monkeypatch.setattr(runs, "bank_factory", open_bench)
    monkeypatch.setattr(runs, "live_bank_factory", open_bench)
    monkeypatch.setattr("bankweb.redistribution.planning.making.make_plan", make_plan)
    monkeypatch.setattr("bankweb.redistribution.planning.making.adopt", adopt)
    monkeypatch.setattr("bankweb.redistribution.planning.exchange._shown_traffic", AsyncMock())
    monkeypatch.setattr("bankweb.redistribution.planning.making.refusal_of", lambda _: "")
    monkeypatch.setattr("bankweb.redistribution.moving.execution.ask", ask_node)
    monkeypatch.setattr("bankweb.decisions.RETRY_S", 0.01)
    monkeypatch.setattr(pages, "OBSERVE_S", 0.0)
    monkeypatch.setattr("bankweb.ledger.background.ambient.SWITCH_POLL_S", 0.02)
    monkeypatch.setattr("bankweb.ledger.background.ambient.RATE_TPS", 0.001)
    monkeypatch.setattr("bankweb.ledger.storage.unstored.RETRY_S", 0.02)
    monkeypatch.setattr("bankweb.ledger.paying.keys.STILL_RUNNING_S", -60.0)
    monkeypatch.setattr("bankweb.ledger.paying.resolver.FIRST_WAIT_S", 0.02)


class RunResult(NamedTuple):
    """The result of one run of a scenario.

    Attributes:
        answer: the final response; None if the site was killed first and the client did not retry.
        memory: the site's in-memory state; None if the site was killed after it responded.
        durable: the state of the bank, the nodes and the database after a restart of the site.
    """

    answer: Answer | None
    memory: Any
    durable: dict[str, Any]
    log_results: list[str]
    points: list[str]
    database_uses: int


async def run_scenario(
    world: World, scenario: Scenario, spec: RequestSpec | None, fault: Fault | None = None
) -> RunResult:
    """Run the setup, send the request (if any) under ``fault``, restart the site, and collect the state."""
    await world.begin()
    prepared_id = await scenario.setup(world) if scenario.setup else None
    world.database.heal()
    world.injector.plan()
    if fault is not None and fault.kind in KINDS:
        world.database.fail(fault.kind, fault.point, after=fault.after)
    elif fault is not None:
        world.injector.plan(fault.kind, fault.point, after=fault.after)
    answer = await world.send_with_retries(spec, prepared_id) if spec else None
    memory = await world.wait_for_idle_state()
    # This includes the points after the response, because a fault there must not make the response false.
    points, database_uses = list(world.injector.reached_points), world.uses
    if answer is not None and scenario.transfers:
        outcomes = await world.transfer_outcomes(answer)
        transfer_outcomes = zip(scenario.transfers, outcomes, strict=True)
        committed_transfers = [transfer for transfer, outcome in transfer_outcomes if outcome == "committed"]
        assert world.bank.balances == balances_after(committed_transfers), f"the client was told {outcomes}"
    if answer is not None and scenario.opens:
        is_told = answer.status == 302
        if spec.name == "api-accounts":
            is_told = await world.transfer_outcomes(answer) == ["committed"]
        assert world.bank.last_account == 60 + is_told, f"the client was told {answer.text}"
    await kill_and_restart_site(world.injector, world.machines)
    if spec is not None and spec.name in PAYING_ROUTES:
        await check_references(world, spec)
        await check_retry(world, scenario, spec)
    durable = await world.durable_state()
    log_results = durable.pop("log").get(scenario.log_command, [])
    return RunResult(answer, memory, durable, log_results, points, database_uses)


async def check_references(world: World, spec: RequestSpec) -> None:
    """Whatever was paid with a reference is found by it, even if the site was killed before it answered."""
    for item in REFERENCED:
        if spec.body in (item, REFERENCED):
            rows = (await world.site.get(f"/api/transactions/?reference={item['reference']}")).json["results"]
            outcomes = [
                (await world.site.get(f"/api/transactions/{row['id']}/")).json["outcome"] for row in rows
            ]
            is_paid = world.bank.balances[item["sender"]] < 10
            assert outcomes.count("committed") == is_paid, f"its reference finds {outcomes}"


async def check_retry(world: World, scenario: Scenario, spec: RequestSpec) -> None:
    """Each ``retry`` must be safe. A client that follows it with a key pays every transfer once."""
    untouched = balances_after([])
    for body, balances in world.advice:
        if not spec.key and body["retry"] == "same_key":
            assert balances == untouched, f"without a key, a repeat would pay twice: {body}"
        if "results" in body or "statuses" in body:
            assert body["retry"] != "new_key", body
        for (sender, *_), item in zip(scenario.transfers, body.get("results", [body]), strict=False):
            if item["retry"] == "new_key":
                assert world.bank.balances[sender] == 10, f"a new key would pay twice: {item}"
    if not spec.key:
        return
    body = world.advice[-1].body
    for _ in range(20):
        if body["retry"] != "same_key":
            break
        answer = await world.send_once(spec, None)
        assert answer is not None
        body = answer.json
    to_send = [item["retry"] == "new_key" for item in body.get("results", [body] * len(scenario.transfers))]
    paid = [
        transfer for transfer, is_unpaid in zip(scenario.transfers, to_send, strict=True) if not is_unpaid
    ]
    assert world.bank.balances == balances_after(paid), f"the last answer was {body}"


def balances_after(transfers: Iterable[tuple[int, int, int]]) -> dict[int, int]:
    """The balances of all 60 accounts after ``transfers``. Each account starts with 10."""
    balances = dict.fromkeys(range(1, 61), 10)
    for sender, receiver, amount in transfers:
        balances[sender] -= amount
        balances[receiver] += amount
    return balances


def possible_faults(clean_run: RunResult) -> Iterator[Fault]:
    """Yield every fault before and after every point that a fault-free run reached."""
    for after in (False, True):
        for point in clean_run.points:
            yield Fault(KILLED, point, after)
            if not point.startswith("write"):
                yield Fault(CUT, point, after)
        for use in range(1, clean_run.database_uses + 1):
            yield from (Fault(kind, use, after) for kind in KINDS)


def check_run(
    scenario: Scenario, baseline: RunResult, clean_run: RunResult, fault: Fault, run: RunResult
) -> None:
    """Compare ``run`` with ``baseline``, which sent no request, and ``clean_run``, which had no fault."""
    if scenario.opens:
        assert len(run.durable["money"]) in (60, 61), "opened at most once"
        return
    if scenario.transfers:
        subsets = [subset for count in range(3) for subset in combinations(scenario.transfers, count)]
        assert run.durable["money"] in [balances_after(subset) for subset in subsets], "paid at most once"
        return
    if run.answer is not None:
        reason = refusal_reason(run.answer)
        # A retry may be refused because the first attempt succeeded. The state is then that of the clean run.
        expected = baseline if reason and run.durable == baseline.durable else clean_run
        mismatches = differences(run.durable, expected.durable)
        assert not mismatches, f"the client was told {reason or 'that it is done'}: {mismatches}"
        assert run.memory in (None, expected.memory), f"the process shows {run.memory}, not {expected.memory}"
    # Nodes change one by one, so a mix is allowed. But each entry must have its old or its new value.
    old_state, new_state = baseline.durable, clean_run.durable
    valid_keys = {key for key, value in run.durable.items() if value in (old_state[key], new_state[key])}
    assert valid_keys == run.durable.keys(), f"half done: {differences(run.durable, new_state)}"
    if run.durable == baseline.durable or fault.kind in KINDS or not scenario.log_command:
        return  # No entry is required. If the database fails, the entry goes to the site's log instead.
    assert run.log_results, "the action took effect, but is missing from the action log"


def differences(actual: dict[str, Any], expected: dict[str, Any]) -> dict[str, Any]:
    """Map each key whose values differ to the pair (actual value, expected value)."""
    return {name: (actual[name], expected[name]) for name in expected if actual[name] != expected[name]}


def only_kills(faults: list[Fault]) -> list[Fault]:
    """The faults that kill the site's process."""
    return [fault for fault in faults if fault.kind == KILLED]


async def find_violations(
    world: World, scenario: Scenario, select: Callable[[list[Fault]], list[Fault]]
) -> list[str]:
    """Run each request of a scenario under each fault that ``select`` picks. Return the failed checks."""
    baseline = await run_scenario(world, scenario, None)
    violations = []
    for spec in scenario.specs:
        clean_run = await run_scenario(world, scenario, spec)
        assert clean_run.answer is not None
        for fault in select(list(possible_faults(clean_run))):
            try:
                run = await run_scenario(world, scenario, spec, fault)
                check_run(scenario, baseline, clean_run, fault, run)
            except AssertionError as error:
                violations.append(f"{spec.name}, {fault}: {' '.join(str(error).split())[:300]}")
    return violations


@pytest.mark.parametrize("one_in", [pytest.param(1, marks=pytest.mark.deep), 30], ids=["each", "some"])
@pytest.mark.parametrize("name", SCENARIOS)
@pytest.mark.long
async def test_responses_are_truthful_under_every_fault(world: World, name: str, one_in: int) -> None:
    rng = random.Random(name)
    violations = await find_violations(
        world, SCENARIOS[name], lambda faults: rng.sample(faults, math.ceil(len(faults) / one_in))
    )
    assert not violations, "\n".join(violations)


@pytest.mark.long
async def test_check_detects_ids_released_before_the_outcome_is_stored(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With this injected bug, the bank forgets an outcome that the killed site has not stored yet."""
    from bankweb.ledger.gateway import Gateway

    reserve = Gateway.reserve

    async def reserve_and_release(*args: Any, **kwargs: Any) -> Any:
        reservation = await reserve(*args, **kwargs)
        reservation.release()
        return reservation

    monkeypatch.setattr(Gateway, "reserve", reserve_and_release)
    scenario = SCENARIOS["transaction"]._replace(
        specs=(RequestSpec("api-transactions", FIRST_TRANSFER, key="k"),)
    )
    violations = await find_violations(world, scenario, only_kills)
    assert any("killed" in violation and "submit" in violation for violation in violations)


@pytest.mark.long
async def test_check_detects_acting_before_logging(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """With this injected bug, a killed site has made a node fail without logging who asked for it."""
    from bankweb.identity import action_log

    async def begin_without_storing(*action: Any) -> Any:
        return action_log.entry(*action, "begun")[1]

    monkeypatch.setattr(action_log, "begin", begin_without_storing)
    violations = await find_violations(world, SCENARIOS["fail"], only_kills)
    assert any("action log" in violation for violation in violations)


async def test_every_route_that_acts_on_the_bank_has_a_scenario(site: Site) -> None:
    """The routes come from the URLconf, so a new route cannot be forgotten."""
    await site.sign_in()
    uncovered_routes = []
    covered_routes = {(spec.name, spec.method) for scenario in SCENARIOS.values() for spec in scenario.specs}
    for route in routes():
        for method in route.unsafe_methods:
            if (route.name, method) in covered_routes or route.name in EXEMPT_ROUTES:
                continue
            headers = {"content-type": "application/x-www-form-urlencoded"}
            form = f"csrfmiddlewaretoken={await csrf_token(site)}".encode()
            answer = await site.request(method, route.path, form, headers, token=None)
            if answer.status != 405:
                uncovered_routes.append(f"{method} {route.path} ({route.name})")
    assert not uncovered_routes, "these routes have no scenario"


async def csrf_token(site: Site) -> str:
    """The CSRF token of the signed-in browser."""
    await site.get("/reset/", token=None)
    return site.cookies[settings.CSRF_COOKIE_NAME]
