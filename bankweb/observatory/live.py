"""The live feed: merges the trace events of all nodes into one stream and one state, for browsers to show.

The feed is divided into *runs*, each with a separate recording. A new run begins when the site starts, when
the bank is rolled back, and when recording resumes after a full disk.

The site sends these JSON text messages to browsers on ``/ws/live/``:

* ``{"type":"key","q":int,"run":str,"state":{…}}``: a keyframe. It is sent first, and after each gap, reset
  or overflow. ``state`` is the state after event ``q``, and the next frame continues from there.
* ``{"type":"frame","f":int,"events":[…],"dropped":int}``: a batch of events. There are at most 20 frames a
  second, and every browser gets the same bytes. ``f`` numbers the frames. ``dropped`` counts the events that
  the nodes or the site left out since the previous frame. Without events, an empty frame is sent once a
  second, so that the browser notices a lost connection.
* ``{"type":"gap","from":int,"to":int}``: this browser was too slow, so the events ``from``..``to`` were not
  sent to it. A keyframe follows.

Browsers send these messages to the site:

* ``{"type":"ack","f":int}``: the frames up to ``f`` are processed. A browser acknowledges every frame, or
  every tenth frame. After its first ack, at most ``FRAMES_AHEAD_MAX`` unacknowledged frames are in flight,
  and newer ones are queued. If more than ``QUEUE_FRAMES_MAX`` are queued, they are dropped, and the browser
  gets a gap and a keyframe. A browser that never acknowledges gets frames as fast as its connection accepts
  them, with the same queue limit.
* ``{"type":"seen","inc":int,"slots":{"<cluster>":int}}``: the incarnation and the last chosen slot of each
  cluster, as the browser last displayed them. The browser sends this when it gets the keyframe of another
  run. If the bank now has a different history, the site answers ``{"type":"history","text":str}`` (see
  :mod:`bankweb.observatory.bank_identity`).
* ``{"type":"watch","level":1|2,"sample":0..20}``: sets the detail; either field may be left out. At level 2,
  the nodes also report individual protocol messages (``msg.*``). ``sample`` is how many transactions a second
  each cluster traces under load. It begins as the URL's parameter ``sample``, or as 20.

The close code 4401 means that the user is not signed in or has been signed out. 4400 means a malformed
message.

:mod:`consensus.trace.events` defines the events. The site itself adds these:

* ``agg`` (a periodic summary) with the node number 0: its ``nodes`` holds the node statuses that have
  changed. These events are added at most once per tick, the interval between two frames.
* ``node.up`` and ``node.down`` without ``inc``: a node's control connection has opened or closed.
* ``cluster.add`` and ``cluster.remove``: the bank's list of clusters has changed.
* ``ctl``: an action of a user of this site (actor, cmd, args, result).
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, Final

import msgspec

from bankweb.observatory import bank_identity, checks
from bankweb.observatory.always_on import AlwaysOn
from bankweb.observatory.backpressure import Backpressure
from bankweb.observatory.browser import Browser
from bankweb.orchestration import disks, processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.clocks import clocks
from bankweb.orchestration.experiments import experiments
from bankweb.orchestration.node_connections import IDLE_HZ, LIVE_HZ, Listener, connections
from consensus.protocol.types import NodeId
from consensus.trace import events, fold, schema
from consensus.trace.causes import Causes
from consensus.trace.recorder import lines_of

_log = logging.getLogger(__name__)
_encode = msgspec.json.Encoder().encode

TICK_S: Final = 1 / 20
EVENTS_PER_FRAME_MAX: Final = 1_000
"""Maximum number of events per tick. Further events are dropped and counted.

Events with priority (see :func:`_has_priority`) are accepted up to twice this limit.
"""
HEARTBEAT_INTERVAL_S: Final = 1.0
"""After this many seconds without an event, an empty frame is sent as a heartbeat."""
BUSY_HZ: Final = 2.0
"""The report rate that is requested from each node while this process is overloaded."""
RECORD_AGAIN_S: Final = 10.0
"""If a full disk has stopped the recording, the site tries to restart it at this interval."""
AHEAD_MAX_US: Final = 10_000_000
"""How far an event's time may be ahead of the site's clock. A later event gets the site's time instead.

A recording's time never goes back, so one event far in the future would misdate all that follow it.
"""
_TIME_KEYS: Final = ("ts", "series", "links", "heat")
"""The keys of the displayed state that depend on timestamps. They start afresh if the clock is set back."""
_SITE_STATE_KEYS: Final = ("cuts", "checks", "experiments", "ambient")
"""The parts of the displayed state that come from the site and not from the nodes."""


class LiveFeed(Listener):
    """Numbers and records all trace events, applies them to the shown state, and sends them to browsers."""

    def __init__(self) -> None:
        self.run, self.header = _new_run()
        self.frame_number = 0
        self._numbering = events.Numbering()
        self._cause_linker = Causes()
        self.state = fold.begin(self.header)
        self.recording: AlwaysOn | None = None
        self._recording_attempted_at = 0.0
        self._history_check: asyncio.Task[None] | None = None
        self._pending_events: list[dict[str, Any]] = []
        self._dropped_count = 0
        self._new_statuses: dict[NodeId, dict[str, Any]] = {}
        self._published_statuses: dict[NodeId, dict[str, Any]] = {}
        self._browsers: set[Browser] = set()
        self._followers: list[Callable[[list[dict[str, Any]]], None]] = []
        self._ticker: asyncio.Task[None] | None = None
        self._monitor_tasks: list[asyncio.Task[None]] = []
        """The tasks that check invariants, disks and overload while a browser is connected."""
        self._disk_watch = disks.Watch()
        self._backpressure = Backpressure(self.request_reports)
        self._last_frame_at = 0.0

    async def record(self) -> None:
        self._fold()
        self._start_recording()

    def _start_recording(self) -> None:
        self._recording_attempted_at = time.monotonic()
        self.recording = AlwaysOn(self.header)
        self.recording.begin(self.state)

    async def close(self) -> None:
        recording, self.recording = self.recording, None
        if recording is not None:
            await asyncio.to_thread(recording.close)

    # --- runs --------------------------------------------------------------

    def _begin_run(self, state: dict[str, Any]) -> None:
        """Continue from ``state`` as a new run: browsers get a keyframe, and the recording a new folder."""
        self.run, self.header = _new_run()
        self.state = {**state, "run": self.run}
        for browser in self._browsers:
            browser.start_over()
        if self.recording is not None:
            asyncio.get_running_loop().run_in_executor(None, self.recording.close)
            self._start_recording()

    def _restart_stopped_recording(self) -> None:
        """Start a new recording if a full disk stopped the last one and there is free space again."""
        if (
            self.recording is None
            or self.recording.is_writing
            or time.monotonic() - self._recording_attempted_at < RECORD_AGAIN_S
        ):
            return
        self._recording_attempted_at = time.monotonic()
        if not disks.troubles():
            self._begin_run(self.state)

    def _follow_clock_set_back(self) -> None:
        """Begin a new recording if the site's clock has been set back.

        Events are looked up in a recording by their time, so the time must not run backwards within it.
        """
        if self.state["ts"] > now_us() + AHEAD_MAX_US:
            fresh_state = fold.begin(_new_run()[1])
            self._begin_run(self.state | {name: fresh_state[name] for name in _TIME_KEYS})

    async def _check_history(self) -> None:
        """Begin a new recording from an empty state if the bank was rolled back, as by restoring a backup.

        After a reset of the bank, the current recording continues.
        """
        change_text = await bank_identity.describe_change(bank_identity.past_of(self.state))
        if not change_text or change_text == bank_identity.RESET:
            return
        # Start from an empty state. Keep the site's parts, the position in the feed and which nodes are up.
        _, header = _new_run()
        old_state, new_state = self.state, fold.begin(header)
        new_state |= {name: old_state[name] for name in _SITE_STATE_KEYS}
        new_state |= {"q": old_state["q"], "ts": old_state["ts"]}
        for node_id, node in new_state["nodes"].items():
            node["up"] = old_state["nodes"][node_id]["up"]
        self._pending_events.clear()
        self._published_statuses.clear()
        self._begin_run(new_state)
        self.on_event({"k": "mark", "text": change_text})  # a notice for the pages

    # --- Listener ----------------------------------------------------------

    def on_report(
        self, node: NodeId, status: dict[str, Any], reported: list[dict[str, Any]], dropped: int
    ) -> None:
        self._follow_clock_set_back()
        self._dropped_count += dropped
        for event in reported:
            if event.get("k") == "agg" and (clock_reading := clocks().reading(node)) is not None:
                # "err" bounds the offset between the node's clock and the site's. The bound applies to all
                # events of the node, so only its periodic summaries ("agg") carry it.
                event["err"] = clock_reading.error_us
            self._add(event)
        self._new_statuses[node] = status
        is_checking_history = self._history_check is not None and not self._history_check.done()
        if not is_checking_history and bank_identity.is_behind(status, self.state):
            self._history_check = asyncio.get_running_loop().create_task(
                self._check_history(), name="histories"
            )
        self._restart_stopped_recording()
        if not self._browsers:
            self._fold()

    def on_connect(self, node: NodeId) -> None:
        self.on_event({"k": "node.up", "n": node})

    def on_disconnect(self, node: NodeId) -> None:
        self._published_statuses.pop(node, None)
        # A paused process loses its connection because it answers no pings, but it does not count as down.
        if processes.state(node) == "paused":
            return
        self.on_event({"k": "node.down", "n": node, "why": connections().nodes[node].disconnect_reason})

    def on_topology(self) -> None:
        self.tick()
        shown, serving = self.state["clusters"], events.plain_topology(topology().clusters)["clusters"]
        for cluster in [cluster for cluster in serving if str(cluster["id"]) not in shown]:
            self.on_event({"k": "cluster.add", **cluster})
        for id in [int(id) for id in shown if int(id) not in topology().cluster_by_id]:
            heir = topology().heir_of(id)
            self.on_event({"k": "cluster.remove", "id": id} | ({"heir": heir} if heir != id else {}))

    def on_event(self, event: dict[str, Any]) -> None:
        self._add({"ts": now_us(), **event})
        if not self._browsers:
            self._fold()

    def _add(self, event: dict[str, Any]) -> None:
        if len(self._pending_events) < EVENTS_PER_FRAME_MAX or (
            _has_priority(event) and len(self._pending_events) < 2 * EVENTS_PER_FRAME_MAX
        ):
            self._pending_events.append(event)
        else:
            self._dropped_count += 1

    # --- folding -----------------------------------------------------------

    def _fold(self) -> tuple[int, bytes]:
        """Number the pending events, apply them to ``state``, and record them.

        Returns their count and their JSON lines.
        """
        batch, self._pending_events = self._pending_events, []
        batch += self._status_events()
        present_us = now_us()
        for event in batch:
            if type(event.get("ts")) is int and event["ts"] > present_us + AHEAD_MAX_US:
                event["ts"] = present_us
        numbered_events = [self._numbering.number(event) for event in batch]
        for event in numbered_events:
            self._cause_linker.link(event)
        try:
            self.state = fold.fold_all(self.state, numbered_events)
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            _log.warning("an event does not match the schema: %r; checking its batch event by event", error)
            numbered_events = self._fold_one_by_one(numbered_events)
        for follower in self._followers:
            follower(numbered_events)
        lines = lines_of(numbered_events)
        if self.recording is not None:
            self.recording.offer(numbered_events, lines, self.state)
        return len(numbered_events), lines

    @contextmanager
    def followed_by(self, follower: Callable[[list[dict[str, Any]]], None]) -> Iterator[None]:
        """Within the ``with`` block, call ``follower`` with each new batch of events.

        The first batch begins with the first event that has not been applied to ``state`` yet.
        """
        self._followers.append(follower)
        try:
            yield
        finally:
            self._followers.remove(follower)

    def _fold_one_by_one(self, numbered_events: list[dict[str, Any]]) -> list[dict[str, Any]]:
        valid_events = []
        for event in numbered_events:
            problems = schema.problems(event)
            if problems:
                self._dropped_count += 1
                _log.warning("left out: %s", "; ".join(problems)[:200])
                continue
            self.state = fold.fold(self.state, event)
            valid_events.append(event)
        return valid_events

    def _status_events(self) -> list[dict[str, Any]]:
        """Build the summary events (``agg``) with the node statuses that have changed since the last call.

        There is one event for each incarnation that these nodes are in.
        """
        statuses_by_incarnation: dict[int, dict[str, Any]] = {}
        for node, status in self._new_statuses.items():
            public_status: dict[str, Any] = {
                name: status[name] for name in events.NODE_STATUS if name in status
            }
            if public_status != self._published_statuses.get(node):
                self._published_statuses[node] = public_status
                incarnation = int(status.get("incarnation") or 0)
                statuses_by_incarnation.setdefault(incarnation, {})[str(node)] = public_status
        self._new_statuses.clear()
        window_ms = round(TICK_S * 1e3)
        return [
            {"k": "agg", "n": 0, "ts": now_us(), "inc": incarnation, "window": window_ms, "nodes": nodes}
            for incarnation, nodes in sorted(statuses_by_incarnation.items())
        ]

    def key(self) -> bytes:
        return _encode({"type": "key", "q": self.state["q"], "run": self.run, "state": self.state})

    # --- browsers ----------------------------------------------------------

    def join(self, sample: int = events.SAMPLED_PER_S) -> Browser:
        """Add a browser to the feed.

        The first browser starts the periodic frames and checks, and makes the nodes report in more detail.
        """
        self._fold()
        browser = Browser(self, sample)
        self._browsers.add(browser)
        self.request_reports()
        if self._ticker is None:
            loop = asyncio.get_running_loop()
            self._ticker = loop.create_task(self._tick_loop(), name="live tick")
            self._monitor_tasks = [
                loop.create_task(checks.watch(), name="live checks"),
                loop.create_task(checks.watch_disks(self._disk_watch), name="live disks"),
                loop.create_task(experiments().watch_commands(), name="live commands"),
                loop.create_task(self._backpressure.watch(), name="relief"),
            ]
        return browser

    def leave(self, browser: Browser) -> None:
        """Remove a browser. Once the last browser has left, nodes report only their status."""
        self._browsers.discard(browser)
        self.request_reports()
        if not self._browsers and self._ticker is not None:
            for task in (self._ticker, *self._monitor_tasks):
                task.cancel()
            self._ticker = None
            self._fold()

    def request_reports(self) -> None:
        """Tell the nodes how often to report, and at which level of detail.

        Level and sample are the highest that any browser needs. Without browsers, or while the site is
        overloaded, the level is 0 and the nodes report less often.
        """
        if self._browsers and self._backpressure.on:
            connections().watch(BUSY_HZ, level=0)
        elif self._browsers:
            level = max(browser.level for browser in self._browsers)
            sample = max(browser.sample for browser in self._browsers)
            connections().watch(LIVE_HZ, level, sample if sample < events.SAMPLED_PER_S else None)
        else:
            connections().watch(IDLE_HZ, level=0)

    async def _tick_loop(self) -> None:
        loop = asyncio.get_running_loop()
        next_tick_at = loop.time()
        while True:
            # Skip missed ticks, because catching up would send a burst of frames.
            next_tick_at = max(next_tick_at + TICK_S, loop.time())
            await asyncio.sleep(next_tick_at - loop.time())
            self.tick()

    def tick(self) -> None:
        """Send the events since the last frame to every browser, as one frame."""
        first_sequence_number = self._numbering.last + 1
        event_count, lines = self._fold()
        dropped, self._dropped_count = self._dropped_count, 0
        now = time.monotonic()
        if not event_count and not dropped and now - self._last_frame_at < HEARTBEAT_INTERVAL_S:
            return
        self._last_frame_at = now
        self.frame_number += 1
        # Reuse the JSON lines that were encoded for the recording. Newlines occur only between events, so
        # replacing them with commas gives the elements of a JSON array.
        joined_events = lines.rstrip().replace(b"\n", b",")
        frame_start = b'{"type":"frame","f":%d,"events":[' % self.frame_number
        frame = b'%b%b],"dropped":%d}' % (frame_start, joined_events, dropped)
        for browser in self._browsers:
            browser.offer(self.frame_number, first_sequence_number, self._numbering.last, frame)


_PRIORITY_KINDS: Final = frozenset(("agg", "map.epoch", "map.moved", "map.opened", "mig.start", "mig.flip"))
"""The kinds of event that are kept in preference to others when there are too many.

They carry exact counts, or changes of the accounts' owners, which no later event would repeat.
"""
_ELECTION_MESSAGES: Final = frozenset(("prevote", "prepare", "promise", "newview", "nack"))


def _has_priority(event: dict[str, Any]) -> bool:
    """Whether an event is kept in preference to those about individual slots and messages."""
    kind = events.KINDS.get(event.get("k", ""))
    is_of_election = (
        event.get("m") in _ELECTION_MESSAGES or "silent" in event or event.get("value") == "NEW-VIEW"
    )
    return kind is not None and (kind.notable or event["k"] in _PRIORITY_KINDS or is_of_election)


def _new_run() -> tuple[str, dict[str, Any]]:
    run = f"live-{secrets.token_hex(8)}"
    plain_topology = events.plain_topology(topology().clusters)
    heirs = {cluster["id"]: cluster for cluster in plain_topology["clusters"]}
    for each in topology().retired:
        ranges = heirs[topology().heir_of(each.id)].setdefault("inherited", [])
        ranges.append({"id": each.id, "first": each.first_account, "last": each.last_account})
    return run, events.header(run=run, source="live", t0=now_us(), topology=plain_topology)


def now_us() -> int:
    """The time for events: UTC in microseconds."""
    return time.time_ns() // 1_000


@cache
def live_feed() -> LiveFeed:
    feed = LiveFeed()
    connections().listeners.append(feed)
    return feed


forget = live_feed.cache_clear
