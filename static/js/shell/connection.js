/** Feeds the store of a live page from the websocket. The page of a recording does not load this. */

import { isEnteringSince } from "../base/dom.js";
import { isPassing } from "../base/rest.js";
import { Live, STALE_MS } from "../feed/live.js";
import { numberParam } from "../feed/playback.js";
import { startAnnouncements } from "./announce.js";
import { saveDraft } from "./drafts.js";
import { showBadge, showHeld } from "./frame.js";
import { RANGE_US } from "./timebar.js";
import { toast } from "./toasts.js";
import { Past, progressOf } from "../feed/past.js";
import { Recorded } from "../feed/recorded.js";

const BADGE_UPDATE_MS = 200;
const RETRY_MS = 2_000;

/** A bank loses clusters without an heir only when it starts over as a new one. */
function hasLostClusters(before, now) {
  const known = Object.values(now.clusters).flatMap((cluster) => [cluster, ...(cluster.inherited ?? [])]);
  return Object.values(before.clusters).some(({ id }) => !known.some((cluster) => cluster.id === id));
}

/**
 * Open the recording of the live run. It supplies older events when the visitor seeks back, and the time bar's marks.
 */
async function openLiveRecording(store, playback, run) {
  store.source = null;
  playback.marks.clear();
  try {
    const { recorded } = await Recorded.open(`${document.body.dataset.recordings}${run}/`, { id: run, grows: true });
    if (store.head.run !== run) return;
    store.source = recorded;
    if (store.timeline) store.timeline.source = recorded;
    playback.marks.add(await recorded.marks(Math.max(recorded.start, store.head.ts - RANGE_US)));
  } catch (error) {
    console.info(`the recording of this run cannot be read: ${error.message}`);
    if (!isPassing(error)) return;
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    if (store.head.run === run) await openLiveRecording(store, playback, run);
  }
}

/** Returns the connection. `openingQuery` is the query that the page was opened with. */
export function startLive(path, { store, playback, narrate, openingQuery }) {
  const past = new Past(document.body.dataset.bank);
  const url = new URL(path, location.href);
  url.protocol = url.protocol.replace("http", "ws");
  let run = "";
  let wasSignedOut = false;
  const live = new Live(url.href, {
    key: async (frame) => {
      if (wasSignedOut || hasLostClusters(store.head, frame.state)) {
        // Forms from an expired session, or for the former bank, would be rejected. Save what was typed, and reload.
        saveDraft(true);
        location.reload();
        return;
      }
      const earlierProgress = run === "" ? past.recall() : progressOf(store.head);
      store.applyKeyframe(frame);
      if (frame.run === run) return;
      // Send the site the progress that this tab saw before. If an older backup was restored since, the site replies
      // with a `history` message.
      if (earlierProgress && earlierProgress.run !== frame.run) {
        live.send({ type: "seen", inc: earlierProgress.inc, slots: earlierProgress.slots });
      }
      const isFirstKeyframe = run === "";
      run = frame.run;
      await openLiveRecording(store, playback, run);
      store.onSourceOpened();
      if (isFirstKeyframe) openMoment(playback, openingQuery);
    },
    frame: (frame) => store.applyFrame(frame),
    history: ({ text }) => toast(text, "bad", { isLasting: true }),
    // The header shows how many events were skipped.
    gap: (frame) => store.gap(frame),
  });
  store.onEvents((events) => playback.marks.add(events));
  const announce = startAnnouncements(narrate);
  const showConnection = () => {
    showBadge(store, live);
    if (store.isConnected !== live.isLost()) return;
    store.isConnected = !live.isLost();
    document.documentElement.toggleAttribute("data-offline", !store.isConnected);
    store.wake();
  };
  store.subscribe((view) => {
    live.watch(store.sample);
    showConnection();
    showHeld(store, narrate);
    if (!view.run) return;
    announce(view);
  });
  setInterval(showConnection, BADGE_UPDATE_MS);
  document.addEventListener("visibilitychange", () => {
    // The visitor may have signed in again in another tab.
    if (document.hidden || live.status() !== "signed-out") return;
    wasSignedOut = true;
    live.restart();
  });
  document.addEventListener("signed-out", () => live.signOut());
  addEventListener("pagehide", () => past.remember(progressOf(store.head)));
  live.watch(store.sample);
  live.connect();
  return live;
}

/** Go to the moment that the page was opened with, if any. A pause since then may have written another into the URL. */
function openMoment(playback, openingQuery) {
  const time = numberParam(openingQuery, "t");
  if (time === null) return;
  if (isEnteringSince(0)) toast("The page stays live, because you were entering a transfer.");
  else playback.goto(time, numberParam(openingQuery, "q"));
}

/** Resolves when the page has drawn the bank, or has waited long enough for one that it may never reach. */
export function firstDrawing(store) {
  return new Promise((resolve) => {
    store.subscribe((view) => view.run && resolve());
    setTimeout(resolve, STALE_MS);
  });
}
