"""A run at a fixed rate accounts for every operation that was due, whenever the bank stalls.

The event loop's clock jumps to the next timer, so the seconds of these runs take no time.
"""

import asyncio
import selectors
from types import SimpleNamespace
from typing import Any

import pytest

from consensus.benchmark.explain import explain_result
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.pace import FixedRate
from consensus.benchmark.runner import Ending, Engine, run_bench
from consensus.client.errors import ClientError
from consensus.client.results import TxResult
from consensus.protocol.topology_file import generate
from consensus.protocol.types import TxId

TOPOLOGY = generate(clusters=2, nodes=1, accounts=60)
LOAD = {"rate": 50.0, "arrivals": "constant", "clients": 4, "duration_s": 6.0, "warmup_s": 1.0}
DEADLINE_S = 3.0


class JumpingClock(selectors.DefaultSelector):
    now_s = 100.0

    def select(self, timeout: float | None = None) -> Any:
        assert timeout is not None, "the run waits for nothing"
        self.now_s += timeout
        return super().select(0)


class Connection:
    """Answers after 2 ms, but not during ``stall``. Transfers of a ``dead`` cluster are refused, late."""

    def __init__(self, stall: tuple[float, float], dead: int) -> None:
        self._loop = asyncio.get_running_loop()
        self._stall_s = [self._loop.time() + seconds for seconds in stall]
        self._dead = dead
        self._is_closed = False

    async def start(self, clusters: list[int]) -> None:
        (self._cluster,) = clusters

    async def ready(self, timeout_s: float) -> bool:
        return True

    async def close(self) -> None:
        self._is_closed = True

    def submit_nowait(self, legs: Any, on_done: Any) -> None:
        if self._is_closed:
            raise ClientError("the client is not running")
        at_s, outcome, reason = self._loop.time() + 0.002, "committed", None
        if self._cluster == self._dead:
            at_s, outcome, reason = at_s + DEADLINE_S, "refused", "unavailable"
        elif self._stall_s[0] <= at_s < self._stall_s[1]:
            at_s = self._stall_s[1]
        result = TxResult(TxId(bytes(16), 1), outcome, reason, (self._cluster,), legs, None, 0, 1.0)
        self._loop.call_at(at_s, on_done, result)


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch) -> Any:
    clock = JumpingClock()
    fake_time = SimpleNamespace(monotonic=lambda: clock.now_s, thread_time=lambda: 0.0)
    for module in ("load", "stream", "metrics", "runner"):
        monkeypatch.setattr(f"consensus.benchmark.{module}.time", fake_time)
    loop, errors = asyncio.SelectorEventLoop(clock), []
    monkeypatch.setattr(loop, "time", fake_time.monotonic)
    loop.set_exception_handler(lambda _, context: errors.append(context))

    async def no_checks() -> dict[str, Any]:
        return {}

    async def measure(stall=(0, 0), dead=0, cancel_s=None, **options: Any) -> dict[str, Any]:
        engine, ending = Engine(lambda *_: Connection(stall, dead), no_checks, {}), Ending()
        task = asyncio.create_task(
            run_bench(TOPOLOGY, "", BenchOptions(**LOAD | options), None, engine, ending)
        )
        if cancel_s:
            loop.call_later(cancel_s, task.cancel)
        await asyncio.wait([task])
        await asyncio.sleep(10)  # a timer that the run has left behind would fail now
        return (ending.so_far if cancel_s else task.result()) | {"parameters": LOAD | options}

    yield lambda **arguments: loop.run_until_complete(measure(**arguments))
    loop.close()
    assert not errors


def listed(result: dict[str, Any]) -> int:
    counts = (result[name] for name in ("committed", "reads", "unknown", "unanswered", "unsent"))
    return sum(counts) + sum(result["aborted"].values()) + sum(result["refused"].values())


@pytest.mark.parametrize(
    ("trouble", "committed", "is_left_out"),
    [
        ({}, 300, False),
        ({"stall": (0.2, 3)}, 300, False),
        ({"stall": (3, 5)}, 300, False),
        ({"stall": (3, 12)}, 100, True),
        ({"dead": 2}, 150, True),
    ],
    ids=["healthy", "start", "middle", "end", "dead cluster"],
)
def test_what_was_due_is_the_sum_of_what_the_result_lists(run, trouble, committed, is_left_out) -> None:
    result = run(**trouble)
    assert result["due"] == listed(result) == 300
    assert result["committed"] == committed
    assert ("leaving out" in explain_result(result)[0]) == is_left_out


def test_a_run_that_ends_by_count_accounts_for_its_backlog(run) -> None:
    result = run(dead=2, transactions=100)
    assert listed(result) == result["due"] == pytest.approx(50 * result["duration_s"], abs=2)


def test_the_backlog_of_the_warm_up_stays_out_of_the_run(run) -> None:
    result = run(stall=(0.2, 1.004))
    assert result["committed"] == 300 and result["latency_ms"]["max"] < 10
    assert result["warmup_committed"] == 10 + LOAD["clients"], "those before the stall, and those in flight"


def test_an_interrupted_run_keeps_its_figures_and_sends_no_more(run) -> None:
    result = run(stall=(2, 12), cancel_s=3.0)
    assert (result["committed"], result["due"], listed(result)) == (50, 100, 100)
    assert explain_result(result)[0].startswith("Interrupted") and result["conserved"] is None
    assert run(cancel_s=3.0)["committed"] == 100


@pytest.mark.parametrize(("kind", "tolerance"), [("constant", 1), ("poisson", 200)])
def test_a_huge_backlog_is_counted_without_drawing_it(kind: str, tolerance: int) -> None:
    pace = FixedRate(1e6, kind, "seed")
    assert pace.drop_before(3_600.0) == pytest.approx(3.6e9, abs=tolerance)
    assert 3_600 <= pace.take().at_s <= pace.take().at_s < 3_600.001
