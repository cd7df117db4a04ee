"""The live feed: merges the trace events of all nodes into one stream and one state, for browsers to show.

Applying events to the displayed state is called *folding*. Each event gets a sequence number, ``q``. A
*keyframe* is a snapshot of the whole state. A *run* is one continuous history with its own recording. An
*incarnation* (``inc``) is the period between two resets of the bank.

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

* ``{"type":"ack","f":int}``: the frames up to ``f`` are processed. A browser sends one for every frame, or
  for every tenth. After its first ack, at most ``FRAMES_AHEAD_MAX`` unacknowledged frames are in flight, and
  newer ones are queued. If more than ``QUEUE_FRAMES_MAX`` are queued, they are dropped, and the browser gets
  a gap and a keyframe. A browser that never acknowledges gets frames as fast as its connection accepts them,
  with the same queue limit.
* ``{"type":"seen","inc":int,"slots":{"<cluster>":int}}``: the incarnation and the last chosen slot of each
  cluster, as the browser last displayed them. It sends this when it gets the keyframe of another run. If the
  bank now has a different history, the site answers ``{"type":"history","text":str}`` (see
  :mod:`bankweb.observatory.bank_identity`).
* ``{"type":"watch","level":1|2}``: sets the level of detail. At level 2, the nodes also report individual
  protocol messages (``msg.*``).

The close code 4401 means that the user is not signed in or has been signed out. 4400 means a malformed
message.

:mod:`consensus.trace.events` defines the events. The site itself adds these:

* ``agg`` events of node 0 with only ``nodes``: the statuses that have changed, at most once per tick.
* ``node.up`` and ``node.down`` without ``inc``: a node's control connection has opened or closed.
* ``ctl``: an action of a user of this site (actor, cmd, args, result).
"""

from __future__ import annotations

import asyncio
import logging
import secrets
import time
from typing import Any, Final

import msgspec

from bankweb.observatory import bank_identity, checks, recordings
from bankweb.observatory.always_on import AlwaysOn
from bankweb.observatory.backpressure import Backpressure
from bankweb.observatory.browser import FRAMES_AHEAD_MAX as FRAMES_AHEAD_MAX
from bankweb.observatory.browser import QUEUE_FRAMES_MAX as QUEUE_FRAMES_MAX
from bankweb.observatory.browser import Browser as Browser
from bankweb.orchestration import disks, processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.clocks import clocks
from bankweb.orchestration.node_connections import IDLE_HZ, LIVE_HZ, connections
from consensus.protocol.types import NodeId
from consensus.trace import events, fold
from consensus.trace.causes import Causes
from consensus.trace.recorder import lines_of

_log = logging.getLogger(__name__)
_encode = msgspec.json.Encoder().encode

TICK_S: Final = 1 / 20
EVENTS_PER_FRAME_MAX: Final = 1_000
"""Maximum events per tick; the rest are dropped and counted. Priority events get twice the limit."""
QUIET_S: Final = 1.0
"""After this many seconds without an event, an empty frame is sent as a heartbeat."""
BUSY_HZ: Final = 2.0
"""The report rate that is requested from each node while this process is overloaded."""
RECORD_AGAIN_S: Final = 10.0
"""If a full disk has stopped the recording, the site tries to restart it at this interval."""
_SITE_STATE_KEYS: Final = ("cuts", "checks", "experiments", "ambient")
"""Parts of a state that do not come from the bank's nodes."""


class LiveFeed:
    """Numbers, folds and records all events of this process, and sends them to browsers.

    It is a :class:`bankweb.orchestration.node_connections.Listener`.
    """

    def __init__(self) -> None:
        self.run, self.header = _new_run()
        self.frame_number = 0
        self._numbering = events.Numbering()
        self._causes = Causes()
        self.state = fold.begin(self.header)
        self.recording: AlwaysOn | None = None
        self._recording_attempted_at = 0.0
        self._history_check: asyncio.Task[None] | None = None
        self._buffer: list[dict[str, Any]] = []
        self._dropped = 0
        self._new_statuses: dict[NodeId, dict[str, Any]] = {}
        self._published_statuses: dict[NodeId, dict[str, Any]] = {}
        self._browsers: set[Browser] = set()
        self._ticker: asyncio.Task[None] | None = None
        self._watchers: list[asyncio.Task[None]] = []
        """Further tasks that run while a browser is connected."""
        self._disks = disks.Watch()
        self._backpressure = Backpressure(self.ask_workers)
        self._last_frame_at = 0.0

    async def record(self) -> None:
        """Start to write all events to disk."""
        await asyncio.to_thread(recordings.trim_runs)
        self._fold()
        self._start_recording()

    def _start_recording(self) -> None:
        self._recording_attempted_at = time.monotonic()
        self.recording = AlwaysOn(self.header)
        self.recording.begin(self.state)

    async def close(self) -> None:
        """End the recording, after a last write."""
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
            or self.recording.runs
            or time.monotonic() - self._recording_attempted_at < RECORD_AGAIN_S
        ):
            return
        self._recording_attempted_at = time.monotonic()
        if not disks.troubles():
            self._begin_run(self.state)

    async def _check_history(self) -> None:
        """Begin a new run if the bank's history has changed, as after a restore. A reset needs no new run."""
        change = await bank_identity.change(bank_identity.past_of(self.state))
        if not change or change == bank_identity.RESET:
            return
        _, header = _new_run()
        before, after = self.state, fold.begin(header)
        after |= {name: before[name] for name in _SITE_STATE_KEYS}
        after |= {"q": before["q"], "ts": before["ts"]}
        for node_id, node in after["nodes"].items():
            node["up"] = before["nodes"][node_id]["up"]
        self._buffer.clear()
        self._published_statuses.clear()
        self._begin_run(after)
        self.on_event({"k": "mark", "text": change})

    # --- Listener ----------------------------------------------------------

    def on_report(
        self, node: NodeId, status: dict[str, Any], reported: list[dict[str, Any]], dropped: int
    ) -> None:
        self._dropped += dropped
        for event in reported:
            if event.get("k") == "agg" and (reading := clocks().reading(node)) is not None:
                # "err" bounds the offset between the node's clock and the site's. It applies to all events of
                # the node, so it is enough to attach it to the periodic summaries ("agg").
                event["err"] = reading.error_us
            self._add(event)
        self._new_statuses[node] = status
        is_checking = self._history_check is not None and not self._history_check.done()
        if not is_checking and bank_identity.is_behind(status, self.state):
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
        if processes.state(node) != "paused":
            # A paused process also loses its connection, because it answers no pings. It is not down.
            self.on_event({"k": "node.down", "n": node, "why": connections().nodes[node].lost})

    def on_event(self, event: dict[str, Any]) -> None:
        self._add({"ts": now_us(), **event})
        if not self._browsers:
            self._fold()

    def _add(self, event: dict[str, Any]) -> None:
        if len(self._buffer) < EVENTS_PER_FRAME_MAX or (
            _has_priority(event) and len(self._buffer) < 2 * EVENTS_PER_FRAME_MAX
        ):
            self._buffer.append(event)
        else:
            self._dropped += 1

    # --- folding -----------------------------------------------------------

    def _fold(self) -> tuple[int, bytes]:
        """Number, fold and record the waiting events; returns their count and their JSON lines."""
        waiting, self._buffer = self._buffer, []
        waiting += self._status_events()
        numbered = [self._numbering.number(event) for event in waiting]
        for event in numbered:
            self._causes.link(event)
        try:
            self.state = fold.fold_all(self.state, numbered)
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            _log.warning("an event does not match the schema: %r; checking its batch event by event", error)
            numbered = self._fold_one_by_one(numbered)
        lines = lines_of(numbered)
        if self.recording is not None:
            self.recording.offer(numbered, lines, self.state)
        return len(numbered), lines

    def _fold_one_by_one(self, numbered: list[dict[str, Any]]) -> list[dict[str, Any]]:
        valid = []
        for event in numbered:
            problems = events.problems(event)
            if problems:
                self._dropped += 1
                _log.warning("left out: %s", "; ".join(problems)[:200])
                continue
            self.state = fold.fold(self.state, event)
            valid.append(event)
        return valid

    def _status_events(self) -> list[dict[str, Any]]:
        """One ``agg`` event per incarnation, for the nodes whose status changed."""
        changed: dict[int, dict[str, Any]] = {}
        for node, status in self._new_statuses.items():
            published: dict[str, Any] = {name: status[name] for name in events.NODE_STATUS if name in status}
            if published != self._published_statuses.get(node):
                self._published_statuses[node] = published
                changed.setdefault(int(status.get("incarnation") or 0), {})[str(node)] = published
        self._new_statuses.clear()
        window_ms = round(TICK_S * 1e3)
        return [
            {"k": "agg", "n": 0, "ts": now_us(), "inc": incarnation, "window": window_ms, "nodes": nodes}
            for incarnation, nodes in sorted(changed.items())
        ]

    def key(self) -> bytes:
        """The current state as an encoded keyframe."""
        return _encode({"type": "key", "q": self.state["q"], "run": self.run, "state": self.state})

    # --- browsers ----------------------------------------------------------

    def join(self) -> Browser:
        """Add a browser. The first one starts the ticker and requests more detailed node reports."""
        self._fold()
        browser = Browser(self)
        self._browsers.add(browser)
        self.ask_workers()
        if self._ticker is None:
            loop = asyncio.get_running_loop()
            self._ticker = loop.create_task(self._tick_loop(), name="live tick")
            self._watchers = [
                loop.create_task(checks.watch(), name="live checks"),
                loop.create_task(checks.watch_disks(self._disks), name="live disks"),
                loop.create_task(self._backpressure.watch(), name="relief"),
            ]
        return browser

    def leave(self, browser: Browser) -> None:
        """Remove a browser. Once the last one has left, nodes report only their status."""
        self._browsers.discard(browser)
        self.ask_workers()
        if not self._browsers and self._ticker is not None:
            for task in (self._ticker, *self._watchers):
                task.cancel()
            self._ticker = None
            self._fold()

    def ask_workers(self) -> None:
        """Request the most detailed level that any browser needs, or less while the site is overloaded."""
        if self._browsers and self._backpressure.on:
            connections().watch(BUSY_HZ, level=0)
        elif self._browsers:
            connections().watch(LIVE_HZ, max(browser.level for browser in self._browsers))
        else:
            connections().watch(IDLE_HZ, level=0)

    async def _tick_loop(self) -> None:
        loop = asyncio.get_running_loop()
        due = loop.time()
        while True:
            # Missed ticks are not made up for, since that would send a burst of frames.
            due = max(due + TICK_S, loop.time())
            await asyncio.sleep(due - loop.time())
            self.tick()

    def tick(self) -> None:
        """Send the events since the last frame to every browser, as one frame."""
        first = self._numbering.last + 1
        count, lines = self._fold()
        dropped, self._dropped = self._dropped, 0
        now = time.monotonic()
        if not count and not dropped and now - self._last_frame_at < QUIET_S:
            return
        self._last_frame_at = now
        self.frame_number += 1
        # Encoded once, for the recording and for every browser; encoded JSON has no newlines.
        joined_events = lines.rstrip().replace(b"\n", b",")
        head = b'{"type":"frame","f":%d,"events":[' % self.frame_number
        frame = b'%b%b],"dropped":%d}' % (head, joined_events, dropped)
        for browser in self._browsers:
            browser.offer(self.frame_number, first, self._numbering.last, frame)


_PRIORITY_KINDS: Final = frozenset(("agg", "map.epoch", "map.moved", "mig.start", "mig.flip"))
"""Events with priority: exact counts and changes of ownership, which no later event repeats."""


def _has_priority(event: dict[str, Any]) -> bool:
    """Whether an event has priority over events of single slots and messages."""
    kind = events.KINDS.get(event.get("k", ""))
    return kind is not None and (kind.notable or event["k"] in _PRIORITY_KINDS)


def _new_run() -> tuple[str, dict[str, Any]]:
    """The name of a new run, and its header."""
    run = f"live-{secrets.token_hex(8)}"
    plain_topology = events.plain_topology(topology().clusters)
    return run, events.header(run=run, source="live", t0=now_us(), topology=plain_topology)


def now_us() -> int:
    """The time for events: UTC in microseconds."""
    return time.time_ns() // 1_000


_live: LiveFeed | None = None


def live_feed() -> LiveFeed:
    """The live feed of this process."""
    global _live  # noqa: PLW0603  (one per process)
    if _live is None:
        _live = LiveFeed()
        connections().listeners.append(_live)
    return _live


def forget() -> None:
    """Drop the live feed; the next use creates another. For tests."""
    global _live  # noqa: PLW0603
    _live = None
