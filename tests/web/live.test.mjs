/**
 * The websocket that streams trace events to a page. The site first sends a keyframe, which is a snapshot of the state.
 * Frames of events follow, numbered by `f`. A gap message means that events were skipped.
 */

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Live, STALE_MS } from "../../static/js/feed/live.js";
import { Store } from "../../static/js/feed/store.js";

let sockets;
let timers;
let nowMs;
/** The number of each frame that reached a handler, or its type if it is a keyframe or a gap. */
let handledFrames;
let live;

class FakeSocket {
  constructor(url) {
    this.url = url;
    this.sent = [];
    sockets.push(this);
  }

  send(text) {
    this.sent.push(JSON.parse(text));
  }

  close() {
    this.closed = true;
  }

  receive(frame) {
    this.onmessage({ data: typeof frame === "string" ? frame : JSON.stringify(frame) });
  }
}

const CLOSE_ABNORMAL = 1006;
const CLOSE_SIGNED_OUT = 4401;
const KEYFRAME = { type: "key", q: 1, run: "r", state: {} };

beforeEach(() => {
  sockets = [];
  timers = [];
  nowMs = 1_000;
  handledFrames = [];
  live = new Live("ws://bank/ws/live/", {
    key: (frame) => handledFrames.push(frame.type),
    frame: (frame) => handledFrames.push(frame.f),
    gap: (frame) => handledFrames.push(frame.type),
  }, { Socket: FakeSocket, now: () => nowMs, later: (callback, ms) => timers.push({ callback, ms }) });
  live.connect();
});

test("frames after a keyframe are handled, and every tenth is acknowledged", () => {
  const [socket] = sockets;
  assert.equal(live.status(), "waiting");
  socket.receive(KEYFRAME);
  for (const f of [9, 10, 11]) socket.receive({ type: "frame", f, events: [], dropped: 0 });
  assert.deepEqual(handledFrames, ["key", 9, 10, 11]);
  assert.deepEqual(socket.sent, [{ type: "ack", f: 10 }]);
  assert.equal(live.status(), "live");
});

test("the site gets the largest sample that is asked for, once, and again after a reconnection", () => {
  const store = new Store((callback) => callback());
  store.subscribe(() => live.watch(store.sample));
  const [socket] = sockets;
  store.ask("slots");
  assert.deepEqual(socket.sent, [], "the socket is not open yet");
  socket.receive(KEYFRAME);
  const [first, second] = [store.ask("transactions"), store.ask("transactions")];
  first();
  first();
  assert.deepEqual(socket.sent.map(({ sample }) => sample), [2, 20]);
  second();
  assert.deepEqual(socket.sent.at(-1), { type: "watch", sample: 2 });
  live.restart();
  assert.equal(sockets[1].url, "ws://bank/ws/live/?sample=2");
  assert.throws(() => store.ask("everything"), RangeError);
});

test("after a gap, frames are ignored until the next keyframe", () => {
  const [socket] = sockets;
  socket.receive(KEYFRAME);
  socket.receive({ type: "gap", from: 5, to: 9 });
  socket.receive({ type: "frame", f: 9, events: [], dropped: 0 });
  assert.equal(live.status(), "waiting");
  socket.receive(KEYFRAME);
  socket.receive({ type: "frame", f: 10, events: [], dropped: 0 });
  assert.deepEqual(handledFrames, ["key", "gap", "key", 10]);
});

test("a silent connection is reported as stale, with the age of its data", () => {
  sockets[0].receive(KEYFRAME);
  nowMs += STALE_MS + 1;
  assert.equal(live.status(), "stale");
  assert.equal(live.ageSeconds(), (STALE_MS + 1) / 1_000);
});

test("reconnection uses exponential backoff, which a keyframe resets", () => {
  for (const delayMs of [500, 1_000, 2_000, 4_000, 8_000, 8_000]) {
    sockets.at(-1).onclose({ code: CLOSE_ABNORMAL });
    assert.equal(timers.at(-1).ms, delayMs);
    timers.at(-1).callback();
  }
  assert.equal(sockets.length, 7);
  sockets.at(-1).receive(KEYFRAME);
  sockets.at(-1).onclose({ code: CLOSE_ABNORMAL });
  assert.equal(timers.at(-1).ms, 500);
});

test("there is no reconnection after the user is signed out", () => {
  sockets[0].onclose({ code: CLOSE_SIGNED_OUT });
  assert.equal(live.status(), "signed-out");
  assert.equal(timers.length, 0);
});

test("invalid JSON causes a reconnection, and the old socket is then ignored", (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  sockets[0].receive(KEYFRAME);
  sockets[0].receive("{oops");
  assert.equal(warn.mock.callCount(), 1);
  assert.equal(sockets[0].closed, true);
  assert.equal(sockets.length, 2);
  sockets[0].receive({ type: "frame", f: 1, events: [] });
  assert.deepEqual(handledFrames, ["key"]);
});

test("the handler is called when the site reports that the bank's history has changed", () => {
  const historyNotices = [];
  live.handlers.history = ({ text }) => historyNotices.push(text);
  const [socket] = sockets;
  socket.receive(KEYFRAME);
  live.send({ type: "seen", inc: 1, slots: { 1: 7 } });
  socket.receive({ type: "history", text: "older" });
  assert.deepEqual(socket.sent, [{ type: "seen", inc: 1, slots: { 1: 7 } }]);
  assert.deepEqual(historyNotices, ["older"]);
  assert.equal(live.status(), "live");
});
