"""Every route that acts on the bank, with the outside broken before and after each await that meets it.

A client does what it is told: it repeats after 503, follows the id of a 202, and after a broken connection
repeats only what has an Idempotency-Key. Then what it was told is compared with the bank, the nodes and what
the site's next process finds in its database. ``make deep`` breaks each point in every way, ``make test``
takes a sample with at least one fault for each door.
"""

from __future__ import annotations

import asyncio
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from itertools import combinations
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from django.conf import settings

from tests.site.database_faults import KINDS, DatabaseFaults
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Answer, Site
from tests.site.route_faults import (
    CUT,
    KILLED,
    Bank,
    Machines,
    Outside,
    end_process,
    next_process,
    watch_writes,
)
from tests.site.route_world import ID, Door, World, refusal
from tests.site.routes import routes

Before = Callable[[World], Awaitable[Any]]


class Scenario(NamedTuple):
    """Something that can be asked for.

    ``log``: its command in the action log; "" for transactions and plans, kept with their actor.
    ``before``: makes what it needs and returns the id in its address. ``transfers``: the money that it moves.
    """

    doors: tuple[Door, ...]
    log: str = ""
    before: Before | None = None
    transfers: tuple[tuple[int, int, int], ...] = ()


class Strike(NamedTuple):
    """A fault of the database, ``killed`` or ``cut``, and the number or name of the point that it hits."""

    fault: str
    point: Any
    after: bool


# --- what has to be there before ---------------------------------------------------------------------


def asked(*doors: Door) -> Before:
    """Ask for things, and return the id of the first."""

    async def before(world: World) -> Any:
        found = None
        for door in doors:
            answer = await world.ask(door, found)
            assert answer is not None
            assert answer.status == 200, answer.text
            found = found or answer.json.get("id")
            await world.memory()
        return found

    return before


async def stopped_set(world: World) -> Any:
    """A set that is under way."""
    FakeBench.gate = asyncio.Event()
    return await asked(FILE, NEXT)(world)


async def moved(world: World) -> str:
    """A redistribution that is over."""
    from bankweb.redistribution import records
    from consensus.redistribution.mover import MoveBatch

    key = await asked(PLAN)(world)
    row = await records.find(key)
    await records.save_part(row, MoveBatch(0, 1, 2, (1,), "flipped", (1,), 0.0, 1.0))
    await records.change(row, status="done", started=records.now(), ended=records.now(), moved=1)
    return str(key)


# --- the table -----------------------------------------------------------------------------------------

TRANSFERS = ((1, 2, 3), (3, 40, 4))
ONE, TWO = ({"sender": each[0], "receiver": each[1], "amount": each[2]} for each in TRANSFERS)
CSV = 'Set Number,Transactions,Live Nodes\n1,"(1, 2, 3)",[n1]\n2,(1),[n1]\n'
FILE = Door("api-testsets", {"content": CSV, "clusters": 1, "nodes": 1, "accounts": 60})
NEXT = Door("api-testset-next", None, (ID,))
PLAN = Door("api-redistributions", {"dry_run": True})
APPLY = Door("api-redistribution-apply", None, (ID,))
PAUSE = Door("api-redistribution-pause", None, (ID,))
BENCH = Door("api-benchmarks", {"bank": "shown", "duration": 1})
VERDICT = Door("api-verdicts", {"kind": "simulation"})
LINK = Door("api-links", {"from": 1, "to": 2, "cut": True})


def on_node(action: str, before: str = "") -> Scenario:
    doors = (Door(f"api-node-{action}", None, (1,)), Door("node-action", None, (1, action)))
    return Scenario(doors, action, asked(Door(f"api-node-{before}", None, (1,))) if before else None)


def both(api: str, page: str, log: str, before: Before) -> Scenario:
    """By REST and by a form without fields, under the id that ``before`` gave."""
    return Scenario((Door(api, None, (ID,)), Door(page, None, (ID,))), log, before)


SCENARIOS = {
    "transaction": Scenario(
        (
            Door("api-transactions", ONE),
            Door("api-transactions", ONE, key="k"),
            Door("transactions", ONE, key="k"),
        ),
        transfers=TRANSFERS[:1],
    ),
    "batch": Scenario(
        (Door("api-transaction-batch", [ONE, TWO]), Door("api-transaction-batch", [ONE, TWO], key="k")),
        transfers=TRANSFERS,
    ),
    "ambient": Scenario((Door("api-ambient", {"on": True}), Door("ambient", {"on": "1"})), "ambient"),
    "fail": on_node("fail"),
    "recover": on_node("recover", "fail"),
    "kill": on_node("kill"),
    "restart": on_node("restart", "kill"),
    "pause": on_node("pause"),
    "resume": on_node("resume", "pause"),
    "counters": Scenario((Door("api-performance-reset"),), "reset-counters"),
    "link": Scenario((LINK, Door("link-fault", {"source": 1, "target": 2, "cut": "on"})), "link"),
    "heal": Scenario((Door("api-heal"), Door("heal")), "heal", asked(LINK)),
    "reset": Scenario((Door("api-reset"), Door("reset")), "reset"),
    "file": Scenario((FILE, Door("testsets", {"shipped": "one-node.csv"})), "testset"),
    "next set": both("api-testset-next", "testset-next", "testset-next", asked(FILE)),
    "skip set": both("api-testset-skip", "testset-skip", "testset-skip", asked(FILE)),
    "stop set": both("api-testset-stop", "testset-stop", "testset-stop", stopped_set),
    "reshard": both("api-testset-reshard", "testset-reshard", "testset-reshard", asked(FILE, NEXT)),
    "release": both("api-testset-release", "testset-release", "testset-release", asked(FILE, NEXT)),
    "plan": Scenario((PLAN, Door("redistributions", {"do": "plan"}))),
    "automatic": Scenario(
        (
            Door("api-automatic", {"on": True}),
            Door(
                "redistributions",
                {
                    "do": "automatic",
                    "on": "1",
                    "high_pct": 30,
                    "low_pct": 20,
                    "load_high_pct": 60,
                    "window_s": 30,
                },
            ),
        ),
        "redistribution-automatic",
    ),
    **{
        f"{command} a redistribution": both(
            f"api-redistribution-{command}", f"redistribution-{command}", f"redistribution-{command}", before
        )
        for command, before in {
            "apply": asked(PLAN),
            "pause": asked(PLAN, APPLY),
            "resume": asked(PLAN, APPLY, PAUSE),
            "abort": asked(PLAN, APPLY),
            "rollback": moved,
        }.items()
    },
    "benchmark": Scenario(
        (BENCH, Door("benchmarks", {"bank": "shown"}), Door("redistributions", {"do": "load"})), "benchmark"
    ),
    "benchmark again": Scenario((Door("benchmark-again", None, (ID,)),), "benchmark", asked(BENCH)),
    "cancel benchmark": Scenario(
        (Door("api-benchmark", None, (ID,), "DELETE"), Door("benchmark-cancel", None, (ID,))),
        "benchmark-cancel",
        asked(BENCH),
    ),
    "scenario": Scenario(
        (
            Door("api-scenarios", {"name": "kill-the-leader", "bank": "shown"}),
            Door("scenario", {"bank": "shown"}, ("kill-the-leader",)),
        ),
        "scenario",
    ),
    "lab": Scenario((VERDICT, Door("lab"), Door("lab-verify", {"faults": "kill"}), Door("report")), "lab"),
    "lab again": Scenario(
        (Door("verdict-repeat", None, (ID,)), Door("verdict-again", None, (ID, 1))), "lab", asked(VERDICT)
    ),
    "cancel in the lab": Scenario(
        (Door("api-verdict", None, (ID,), "DELETE"), Door("verdict-cancel", None, (ID,))),
        "lab-cancel",
        asked(VERDICT),
    ),
}
HARMLESS = {
    "api-recordings", "api-recording", "recordings", "recording-save", "recording-delete", "recording",
    "recording-upload", "recording-rename", "step-record",
    "lessons", "lesson-delete", "verdict-next", "verdict-answer", "api-verdict-next",
    "api-partitions", "api-partition", "partitions", "partition", "partition-cancel",
    "sign-in", "sign-out", "tokens", "token-revoke", "cluster", "consensus-first", "consensus", "help",
}  # fmt: skip
"""Routes that change something, but nothing of the bank; and pages that answer a POST like a GET.

The next step of a scenario acts through the process of the scenario, whose requests are routes of their own.
"""


# --- the driver ----------------------------------------------------------------------------------------


@pytest.fixture
def bank() -> Bank:
    return Bank(accounts=60, balance=10)


@pytest.fixture
async def world(
    bank: Bank, site: Site, database: DatabaseFaults, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[World]:
    bank.outside = Outside()
    machines = Machines(bank.outside)
    stand_in(monkeypatch, bank.outside, machines)
    await site.sign_in()
    await site.get("/reset/", token=None)  # gives the CSRF cookie
    yield World(site, bank, database, machines)
    await end_process(bank.outside)


def stand_in(patch: pytest.MonkeyPatch, outside: Outside, machines: Machines) -> None:
    """For what the site starts or asks outside of its process; and no test waits for a clock."""
    from bankweb.decisions import write_until_stored
    from bankweb.redistribution import pages, service
    from bankweb.runs.processes import Processes
    from bankweb.runs.records import CANCELLED, RUNNING, now
    from bankweb.testsets import runs
    from consensus.supervisor import control_socket

    async def job(self: Any, row: Any) -> None:
        await write_until_stored(lambda: self._records.change(row, status=RUNNING, started=now()))
        # A command ends some time after it was cancelled: here, once that request has its answer.
        while not self._cancelled or outside.is_asked:  # noqa: ASYNC110
            await asyncio.sleep(0.002)
        await self._store_end(row, status=CANCELLED)

    async def bench(topology: Any) -> FakeBench:
        outside.meet("bench")
        return await FakeBench.open(topology)

    async def plan(*_: Any) -> tuple[dict[str, Any], list[Any]]:
        figures = {"cross_shard_pct": 66.0, "load_imbalance_pct": 1.0, "account_imbalance_pct": 0.0}
        made = {"status": "planned", "reason": "", "id": "d", "moves": [[1, 1, 2, 1, 0, 1, 1]], "table": []}
        return {**made, "method": "flat", "before": figures, "predicted": dict(figures)}, []

    async def warm() -> bool:
        return True

    async def move(node: int, name: str, **_: Any) -> Any:
        return {"leads": True, "over": False} if name == "move" else None

    watch_writes(patch, outside)
    patch.setattr("bankweb.orchestration.processes._socket_path", lambda: Path(__file__))
    patch.setattr(control_socket, "ask", machines.steer)
    patch.setattr(Processes, "_run", job)
    patch.setattr(runs, "bank_factory", bench)
    patch.setattr(runs, "live_bank_factory", bench)
    patch.setattr("bankweb.redistribution.planning.make_plan", plan)
    patch.setattr("bankweb.redistribution.planning.is_warm", warm)
    patch.setattr("bankweb.redistribution.planning.refusal_of", lambda _: "")
    patch.setattr(service, "ask", move)
    patch.setattr("bankweb.decisions.RETRY_S", 0.01)
    patch.setattr(pages, "OBSERVE_S", 0.0)
    patch.setattr("bankweb.ledger.ambient.SWITCH_POLL_S", 0.02)
    patch.setattr("bankweb.ledger.ambient.RATE_TPS", 0.001)
    patch.setattr("bankweb.ledger.unstored.RETRY_S", 0.02)
    patch.setattr("bankweb.ledger.sending.STILL_RUNNING_S", -60.0)
    patch.setattr("bankweb.ledger.resolver.FIRST_WAIT_S", 0.02)


class Play(NamedTuple):
    """What came of a request.

    ``answer``: None where the process ended before it, and the request was not repeated.
    ``memory``: None where it ended afterwards.
    """

    answer: Answer | None
    memory: Any
    seen: dict[str, Any]
    log: list[str]
    points: list[str]
    uses: int


async def play(world: World, scenario: Scenario, door: Door | None, strike: Strike | None = None) -> Play:
    """Prepare, ask under a fault, follow the answer, and look at it all from the next process."""
    await world.begin()
    found = await scenario.before(world) if scenario.before else None
    world.database.heal()
    world.outside.plan()
    if strike is not None and strike.fault in KINDS:
        world.database.fail(strike.fault, strike.point, after=strike.after)
    elif strike is not None:
        world.outside.plan(strike.fault, strike.point, after=strike.after)
    answer = await world.obey(door, found) if door else None
    memory = await world.memory()
    # Also the points after the answer: what was said has to hold there, too.
    points, uses = list(world.outside.met), world.uses
    if answer is not None and scenario.transfers:
        ended = await world.ended(answer)
        paid = [
            each for each, outcome in zip(scenario.transfers, ended, strict=True) if outcome == "committed"
        ]
        assert world.bank.balances == balances(paid), f"the client was told {ended}"
    await next_process(world.outside, world.machines)
    seen = await world.seen()
    log = seen.pop("log").get(scenario.log, [])
    return Play(answer, memory, seen, log, points, uses)


def balances(transfers: Iterable[tuple[int, int, int]]) -> dict[int, int]:
    """Of all accounts after these."""
    found = dict.fromkeys(range(1, 61), 10)
    for sender, receiver, amount in transfers:
        found[sender] -= amount
        found[receiver] += amount
    return found


def strikes(clean: Play) -> Iterator[Strike]:
    """Each fault before and after each point of a run without one."""
    for after in (False, True):
        for point in clean.points:
            yield Strike(KILLED, point, after)
            if not point.startswith("write"):
                yield Strike(CUT, point, after)
        for use in range(1, clean.uses + 1):
            yield from (Strike(kind, use, after) for kind in KINDS)


def judge(scenario: Scenario, undone: Play, done: Play, strike: Strike, found: Play) -> None:
    """Compare what became of it with what the client was told, and with the action log."""
    if scenario.transfers:
        choices = [each for count in range(3) for each in combinations(scenario.transfers, count)]
        assert found.seen["money"] in [balances(each) for each in choices], "each is paid once or not at all"
        return
    if found.answer is not None:
        told = refusal(found.answer)
        # Who is refused what an earlier try has done after all is told how it stands.
        wanted = undone if told and found.seen == undone.seen else done
        wrong = differences(found.seen, wanted.seen)
        assert not wrong, f"the client was told {told or 'that it is done'}: {wrong}"
        assert found.memory in (None, wanted.memory), f"the process shows {found.memory}, not {wanted.memory}"
    # Nodes are told one after the other; everything else changes as a whole.
    between = {name for name, value in found.seen.items() if value in (undone.seen[name], done.seen[name])}
    assert between == found.seen.keys(), f"neither done nor not: {differences(found.seen, done.seen)}"
    if found.seen == undone.seen or strike.fault in KINDS or not scenario.log:
        return  # An entry that the database does not take goes to the site's own log.
    assert found.log, "it was done, and the action log does not say so"


def differences(found: dict[str, Any], wanted: dict[str, Any]) -> dict[str, Any]:
    """What is otherwise than it should be, and how it should be."""
    return {name: (found[name], wanted[name]) for name in wanted if found[name] != wanted[name]}


def kills(found: list[Strike]) -> list[Strike]:
    """Those that end the site's process."""
    return [strike for strike in found if strike.fault == KILLED]


async def false_answers(
    world: World, scenario: Scenario, choose: Callable[[list[Strike]], list[Strike]]
) -> list[str]:
    """Play a scenario through each of its doors, under the chosen strikes; returns what was wrong."""
    undone = await play(world, scenario, None)
    wrong = []
    for door in scenario.doors:
        done = await play(world, scenario, door)
        assert done.answer is not None
        for strike in choose(list(strikes(done))):
            try:
                judge(scenario, undone, done, strike, await play(world, scenario, door, strike))
            except AssertionError as error:
                wrong.append(f"{door.name}, {strike}: {' '.join(str(error).split())[:300]}")
    return wrong


@pytest.mark.parametrize("every", [pytest.param(1, marks=pytest.mark.deep), 30], ids=["each", "some"])
@pytest.mark.parametrize("name", SCENARIOS)
@pytest.mark.long
async def test_what_clients_are_told_is_true_whatever_breaks(world: World, name: str, every: int) -> None:
    draw = random.Random(name)
    wrong = await false_answers(
        world, SCENARIOS[name], lambda found: draw.sample(found, math.ceil(len(found) / every))
    )
    assert not wrong, "\n".join(wrong)


@pytest.mark.long
async def test_ids_released_before_their_answer_is_stored_are_found(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The rule taken away: the bank forgets an outcome that a killed site had not stored."""
    from bankweb.ledger.gateway import Gateway

    reserve = Gateway.reserve

    async def released(*args: Any, **named: Any) -> Any:
        reservation = await reserve(*args, **named)
        reservation.release()
        return reservation

    monkeypatch.setattr(Gateway, "reserve", released)
    keyed = SCENARIOS["transaction"]._replace(doors=(Door("api-transactions", ONE, key="k"),))
    assert any("killed" in one and "submit" in one for one in await false_answers(world, keyed, kills))


@pytest.mark.long
async def test_acting_before_the_log_is_written_is_found(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The rule taken away: a site is killed when a node has failed, and the log does not say who did it."""
    from bankweb.identity import action_log

    async def late(*action: Any) -> Any:
        return action_log.entry(*action, "begun")[1]

    monkeypatch.setattr(action_log, "begin", late)
    assert any("action log" in one for one in await false_answers(world, SCENARIOS["fail"], kills))


async def test_every_route_that_acts_on_the_bank_has_a_scenario(site: Site) -> None:
    """The list of routes is the URL table, so a new one cannot be forgotten."""
    await site.sign_in()
    missing = []
    played = {(door.name, door.method) for scenario in SCENARIOS.values() for door in scenario.doors}
    for route in routes():
        for method in route.unsafe_methods:
            if (route.name, method) in played or route.name in HARMLESS:
                continue
            headers = {"content-type": "application/x-www-form-urlencoded"}
            form = f"csrfmiddlewaretoken={await secret(site)}".encode()
            answer = await site.request(method, route.path, form, headers, token=None)
            if answer.status != 405:
                missing.append(f"{method} {route.path} ({route.name})")
    assert not missing, "these have no scenario"


async def secret(site: Site) -> str:
    """The CSRF token of the signed-in browser."""
    await site.get("/reset/", token=None)
    return site.cookies[settings.CSRF_COOKIE_NAME]
