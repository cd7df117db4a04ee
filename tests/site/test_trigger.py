"""The automatic trigger: it plans after each window above a threshold, and rests after refusals."""

import asyncio
import datetime
from types import SimpleNamespace
from typing import Any

import pytest

from bankweb.redistribution import records
from bankweb.redistribution.models import Trigger
from bankweb.redistribution.moving import trigger

SETTINGS = Trigger(on=True, high_pct=30, low_pct=20, load_high_pct=60, cooldown_s=100)


def window(cross_shard_pct: float, imbalance_pct: float = 5.0, transactions: int = 5_000) -> dict[str, Any]:
    """The traffic metrics of one time window."""
    return {
        "cross_shard_pct": cross_shard_pct,
        "load_imbalance_pct": imbalance_pct,
        "account_imbalance_pct": 0.0,
        "window": transactions,
    }


class FakeService:
    """A redistribution service that records its calls. Every plan gets the given ``status``."""

    def __init__(self, status: str) -> None:
        self.active = None
        self.status = status
        self.locked_per_plan: list[set[int]] = []
        """For each requested plan, the accounts that it was not allowed to move."""
        self.applied_count = 0

    async def plan(self, options: dict[str, Any], actor: str, origin: str, locked: set[int]) -> Any:
        assert (options, actor, origin) == ({"period": 5_000}, "automatic", "automatic")
        self.locked_per_plan.append(locked)
        return SimpleNamespace(key="ab" * 16, status=self.status, reason="no structure")

    async def apply(self, row: Any, actor: str) -> None:
        self.applied_count += 1


class Clock:
    def __init__(self) -> None:
        self.now_s = 1_000.0

    def monotonic(self) -> float:
        return self.now_s


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr(trigger, "time", clock)

    async def recently_moved(since: datetime.datetime) -> set[int]:
        assert records.now() - since >= datetime.timedelta(seconds=SETTINGS.cooldown_s)
        return {7, 8}

    monkeypatch.setattr(records, "recently_moved", recently_moved)
    return clock


def install_service(monkeypatch: pytest.MonkeyPatch, status: str) -> FakeService:
    service = FakeService(status)
    monkeypatch.setattr(trigger, "redistributions", lambda: service)
    return service


async def check_windows(auto_trigger: trigger.AutomaticTrigger, *windows: dict[str, Any] | None) -> None:
    for metrics in windows:
        await auto_trigger.check_window(SETTINGS, metrics)


async def test_fires_in_each_high_window_after_the_cooldown(
    clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    service, auto_trigger = install_service(monkeypatch, records.PLANNED), trigger.AutomaticTrigger()
    await check_windows(auto_trigger, window(25), None, window(99, transactions=999))
    assert service.applied_count == 0
    await check_windows(auto_trigger, window(40), window(40))
    assert (service.applied_count, service.locked_per_plan) == (1, [{7, 8}]), "recently moved accounts stay"
    clock.now_s += SETTINGS.cooldown_s
    await check_windows(auto_trigger, window(40))
    assert service.applied_count == 2


async def test_rests_ever_longer_after_refusals_until_the_share_jumps(
    clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    service, auto_trigger = install_service(monkeypatch, records.REFUSED), trigger.AutomaticTrigger()
    plans_so_far = []
    for _ in range(8):
        await check_windows(auto_trigger, window(10, imbalance_pct=70))
        plans_so_far.append(len(service.locked_per_plan))
    assert plans_so_far == [1, 2, 2, 3, 3, 3, 4, 4] and not auto_trigger.armed
    await check_windows(auto_trigger, window(65))
    assert (len(service.locked_per_plan), service.applied_count) == (5, 0)


async def test_waits_while_another_plan_is_in_progress(clock: Clock, monkeypatch: pytest.MonkeyPatch) -> None:
    service, auto_trigger = install_service(monkeypatch, records.PLANNED), trigger.AutomaticTrigger()
    service.active = object()  # type: ignore[assignment]
    await check_windows(auto_trigger, *[window(40)] * 4)
    assert service.locked_per_plan == []
    service.active = None
    await check_windows(auto_trigger, window(40))
    assert service.applied_count == 1


async def test_cooldown_survives_a_site_restart(clock: Clock, monkeypatch: pytest.MonkeyPatch) -> None:
    age = datetime.timedelta(seconds=30)
    stored_plans: list[Any] = [SimpleNamespace(created=records.now() - age, started=records.now())]

    async def load_settings() -> Trigger:
        return SETTINGS

    async def load_newest_plan() -> Any:
        return stored_plans[0]

    monkeypatch.setattr(records, "trigger", load_settings)
    monkeypatch.setattr(records, "newest_automatic", load_newest_plan)
    monkeypatch.setattr(trigger.AutomaticTrigger, "start", lambda self: None)
    service = FakeService(records.PLANNED)
    monkeypatch.setattr(trigger, "redistributions", lambda: service)
    auto_trigger = trigger.AutomaticTrigger()
    await auto_trigger.start_if_enabled()
    for _ in range(2):
        await auto_trigger.check_window(SETTINGS, window(40))
    assert not service.locked_per_plan, "70 s of the cooldown are left"
    clock.now_s += 71
    await auto_trigger.check_window(SETTINGS, window(40))
    assert len(service.locked_per_plan) == 1


async def test_the_checks_end_if_the_site_stops_just_as_the_settings_change(monkeypatch) -> None:
    has_read = asyncio.Event()

    async def stored_settings():
        has_read.set()
        return SETTINGS

    monkeypatch.setattr(records, "trigger", stored_settings)
    auto_trigger = trigger.AutomaticTrigger()
    checks = asyncio.create_task(auto_trigger._run())
    await has_read.wait()
    auto_trigger._has_changed.set()
    checks.cancel()
    await asyncio.wait([checks], timeout=2)
    assert checks.cancelled()
