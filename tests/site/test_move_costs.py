"""The costs of a redistribution from the live feed's counts, and which batches keep a clip."""

import gzip
import json

import pytest

from bankweb.benchmarks.marks import Fault
from bankweb.observatory.live import live_feed, now_us
from bankweb.redistribution import records
from bankweb.redistribution.models import Clip
from bankweb.redistribution.moving import batch_clips, costs
from consensus.cli.redistribute import _costs_in_words
from consensus.redistribution.mover import MoveBatch
from tests.site.test_bounds import plan

FLIP = ("frozen", "copied", "flipped", "active")
ROLLBACK = ("frozen", "rolled back", "dropped")


def report(at_us, bucket=0, count=0, **turned):
    counts = {"tx": {"committed": count}, "hist": {str(bucket): count} if count else {}, "turned": turned}
    live_feed().on_event({"k": "agg", "n": 1, "ts": at_us, "window": 1, **counts})


def batch(number, took_ms, phase="flipped", count=1, frozen_s=1.0):
    accounts = tuple(range(count))
    return MoveBatch(
        number,
        1,
        2,
        accounts,
        phase,
        accounts if phase != "nothing_taken" else (),
        0.0,
        took_ms,
        frozen_s if phase != "nothing_taken" else None,
        number_at_source=50 + number,
    )


async def test_costs_count_each_transfer_once_and_go_on_after_a_restart(site):
    row = plan("hand", "paused")
    batches = [batch(0, 10, count=3), batch(1, 300, "rolled_back", 2), batch(2, 6_264, frozen_s=None)]
    report(now_us() - 2 * costs.BEFORE_US, 60, 100)
    report(now_us() - 1_000_000, 20, 100, wrong_owner=[9])
    meter = costs.CostMeter(row, [], lambda: False)
    async with meter.measuring():
        report(now_us(), 28, 60, wrong_owner=[1, 2], migrating=[3])
        report(now_us(), migrating=[1, 3], wrong_owner=[2, 3])
    row.timeline = meter.fields()["timeline"]

    meter = costs.CostMeter(row, batches, lambda: False)
    async with meter.measuring():
        report(now_us(), 24, 40, migrating=[4])
        meter.end_moves()
        report(now_us() + 10_000, 16, 49)
    assert meter.fields()["costs"] == {
        "batches": 3, "rolled_back": 1, "frozen_median_ms": 10, "frozen_longest_ms": 300,
        "transfers": 100, "waited": 3, "rerouted": 1,
        "p99_before_ms": 3.2, "p99_during_ms": 12.8, "p99_after_ms": None,
    }  # fmt: skip


async def test_the_page_and_the_command_say_that_waits_in_bulks_are_not_counted(site):
    row = plan("hand", "done")
    row.costs = costs.CostMeter(row, [batch(0, 10)], lambda: False).fields()["costs"]
    await records.add(row)
    page = (await site.get(f"/redistributions/{row.key}/")).text
    for text in (page, _costs_in_words(row.costs)):
        said = [line for line in text.splitlines() if "had to wait" in line and "Nobody" not in line]
        assert said and all("bulks" in line for line in said)


async def test_a_long_redistribution_keeps_a_coarser_curve_and_its_first_marks(site, monkeypatch):
    monkeypatch.setattr(costs, "SPANS_MAX", 3)
    monkeypatch.setattr(costs, "MARKS_MAX", 2)
    row, start_us = plan("hand", "paused"), now_us() // 8_000_000 * 8_000_000 - 8_000_000
    await records.add(row)
    meter = costs.CostMeter(row, [], lambda: False)
    async with meter.measuring():
        for second in range(8):
            report(start_us + 1_000_000 * second, 40 if second == 5 else 20, 10)
            meter.mark(second, "fault", f"fault {second}")
    row.timeline = meter.fields()["timeline"]
    timeline = await costs.timeline(row)
    assert (timeline.span_us, [span.p99_ms for span in timeline.latency]) == (4_000_000, [3.2, 102.4])
    assert [mark.text for mark in timeline.marks] == ["fault 0", "fault 1"]


async def kept_roles(row, batches, lacking=(), faults=()):
    """The nodes hold all rounds of ``batches``, but the last of those whose numbers are ``lacking``."""
    held = []

    async def ask(node, name, **_):
        return {"events": held if node == 1 else [], "next": None}

    clips = batch_clips.BatchClips(row, [], ask, faults)
    async with clips.keeping():
        for each in batches:
            clips.note(MoveBatch(each.number, 1, 2, each.accounts))
            states = FLIP if each.phase == "flipped" else ROLLBACK
            events = [{"k": "mig.start", "plan": row.key, "part": each.number, "batch": 50 + each.number}]
            events += [
                {
                    "k": "paxos.applied",
                    "s": len(held) + states.index(state),
                    "batches": {f"1.{50 + each.number}": state},
                }
                for state in (states[:-1] if each.number in lacking else states)
            ]
            held += [event | {"n": 1, "ts": 1, "ns": len(held) + n} for n, event in enumerate(events, 1)]
            await records.save_part(row, each)
            clips.note(each)
            await clips.settle(())
    return {clip.role: clip.number for clip in await records.clips_of(row)}


@pytest.mark.parametrize(
    ("lacking", "roles"),
    [
        ((), {"first": 0, "rolled_back": 1, "slowest": 2}),
        ((0, 1), {"first": 2, "rolled_back": 3, "slowest": 2}),
        ((2,), {"first": 0, "rolled_back": 1}),
    ],
)
async def test_only_whole_clips_are_offered(site, monkeypatch, lacking, roles):
    monkeypatch.setattr(batch_clips, "AFTERMATH_S", 0)
    row = plan("hand", "paused")
    await records.add(row)
    batches = [batch(0, 10), batch(1, 300, "rolled_back"), batch(2, 900), batch(3, 301, "rolled_back")]
    assert await kept_roles(row, batches, lacking) == roles
    await site.sign_in()
    for number in roles.values():
        answer = await site.get(f"/redistributions/{row.key}/batches/{number}/clip")
        assert json.loads(gzip.decompress(answer.body))["move"] == f"1.{50 + number}"
    assert (await site.get(f"/redistributions/{row.key}/batches/{10**30}/clip")).status == 204


@pytest.mark.parametrize(
    ("fault", "number"),
    [
        (Fault((1,), "during the second", 2.005), 1),
        (Fault((1,), "between the two", 1.5, ended=1.6), None),
        (Fault((1,), "after both", 2.5), None),
        (Fault((1, 9), "a link to a third cluster", 1.005), None),
    ],
    ids=lambda value: getattr(value, "text", ""),
)
async def test_the_one_in_a_fault_was_frozen_during_it(site, monkeypatch, fault, number):
    monkeypatch.setattr(batch_clips, "AFTERMATH_S", 0)
    row = plan("hand", "paused")
    await records.add(row)
    batches = [batch(0, 300), batch(1, 10, frozen_s=2.0)]
    assert (await kept_roles(row, batches, faults=[fault])).get("fault") == number


@pytest.mark.parametrize("is_noticed_first", [True, False])
@pytest.mark.parametrize("has_lived", [False, True])
async def test_a_death_that_is_noticed_late_is_marked_before_its_election(site, is_noticed_first, has_lived):
    row, stood_us = plan("hand", "paused"), now_us() - 6_000_000
    await records.add(row)
    meter = costs.CostMeter(row, [], lambda: False)
    own = {"n": 2, "ns": 1, "b": [2, 2]}
    election = [
        {"k": "paxos.ballot", "ts": stood_us, "silent": 1, "since_ms": 200, **own},
        {"k": "paxos.leader", "ts": stood_us + 5_000, "leader": 2, **own},
    ]
    last_sign = {"k": "agg", "n": 1, "ns": 1, "ts": stood_us + (9_000 if has_lived else -300_000)}
    meter.marker.on_report(1, {}, [last_sign], 0)
    news = [lambda: meter.marker.on_report(2, {}, election, 0), lambda: meter.marker.on_disconnect(1)]
    for tell in reversed(news) if is_noticed_first else news:
        tell()
    row.timeline = meter.fields()["timeline"]
    marks = [
        (mark.text, round((mark.at_us - stood_us) / 1_000)) for mark in (await costs.timeline(row)).marks
    ]
    if has_lived:
        assert marks[0] == ("node 2 elected", 5) and marks[1][1] >= 6_000
    else:
        assert marks == [("node 1 down", -200), ("node 2 elected", 5)]


def test_a_clip_has_a_death_and_a_restart_where_they_happened():
    events = [{"k": "paxos.accepted", "n": 1, "ts": ts} for ts in (900_000, 2_000_000)]
    events += [{"k": kind, "n": 1, "ts": 7_000_000} for kind in ("node.down", "node.up")]
    dated = batch_clips._with_true_times(events, [Fault((1,), "node 1 down", 1.0)])
    assert [event["ts"] for event in dated] == [900_000, 2_000_000, 1_000_000, 1_999_999]


async def test_the_oldest_clips_give_way(site, monkeypatch):
    monkeypatch.setattr(records, "CLIPS_MAX", 2)
    row = plan("hand", "paused")
    await records.add(row)
    for number, role in enumerate(("first", "fault", "fault", "rolled_back")):
        await records.save_clip(row, number, role, b"")
    assert sorted([clip.number async for clip in Clip.objects.all()]) == [2, 3]


async def test_a_clip_leaves_out_the_middle_of_a_long_wait(site):
    events = [{"k": "mig.start", "plan": "p", "part": 0, "batch": 50, "ts": 0}]
    events += [
        {"k": "paxos.applied", "batches": {"1.50": state}, "ts": ts, "s": ts}
        for state, ts in zip(ROLLBACK, (0, 300_000, 60_000_000), strict=True)
    ]
    events += [{"k": "msg.drop", "move": "1.50", "ts": 1_000_000 * second} for second in range(61)]
    events = [event | {"n": 1, "ns": number} for number, event in enumerate(events, 1)]
    data = batch_clips.cut("p", batch(0, 300, "rolled_back"), live_feed().state, events)
    kept = json.loads(gzip.decompress(data))["events"]
    assert [event["ts"] for event in kept if event["k"] == "msg.drop"] == [0, 60_000_000]


async def test_an_event_that_was_held_and_reported_is_played_once_at_the_held_time(site):
    held = [
        {"k": "paxos.applied", "n": 1, "s": slot, "batches": {"1.50": state}, "ts": 10 * slot}
        for slot, state in enumerate(FLIP, 1)
    ]
    held += [{"k": "msg.send", "n": 1, "mid": f"c.1.{to}.7", "to": to, "ts": 50 + to} for to in (2, 3)]
    fed = [event | {"ts": event["ts"] + 15, "ns": 1} for event in held[::2]]
    fed += [{"k": "mig.start", "n": 1, "plan": "p", "part": 0, "batch": 50, "ts": 0}]
    data = batch_clips.cut("p", batch(0, 300), live_feed().state, held + fed)
    assert [event["ts"] for event in json.loads(gzip.decompress(data))["events"]] == [
        0,
        10,
        20,
        30,
        40,
        52,
        53,
    ]


@pytest.mark.parametrize("slot", [{"s": 1}, {}], ids=["traced slot", "level 2"])
async def test_a_lost_accept_that_was_held_and_reported_is_played_once(site, slot):
    row, at_us = plan("hand", "paused"), now_us()
    loss = {"k": "msg.drop", "n": 1, "mid": "", "to": 2, "m": "accept", "why": "cut", "ts": at_us}
    held = [loss | {"s": 1}, {"k": "mig.start", "n": 1, "plan": row.key, "part": 0, "ts": at_us}]
    held += [
        {"k": "paxos.applied", "n": 1, "s": number, "batches": {"1.50": state}, "ts": at_us}
        for number, state in enumerate(FLIP, 1)
    ]

    async def ask(node, name, **_):
        return {"events": held if node == 1 else [], "next": None}

    await records.add(row)
    clips = batch_clips.BatchClips(row, [], ask)
    async with clips.keeping():
        clips.note(batch(0, 0, phase=""))
        live_feed().on_event(loss | slot)
        clips.note(batch(0, 10))
        await clips.settle(())
    events = json.loads(gzip.decompress(await records.clip(row, 0)))["events"]
    assert [event.get("s") for event in events if event["k"] == "msg.drop"] == [1]
