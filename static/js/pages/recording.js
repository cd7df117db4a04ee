/** The page of a recording. It shows the nodes and events as they were at the playback position. */

import { attribute, find, make, text } from "../base/dom.js";
import { count, moment } from "../base/format.js";
import { MARK_WORDS } from "../feed/landmarks.js";
import { BankStage } from "../panels/bankstage.js";
import { startDrawers } from "../shell/drawer.js";
import { feedRows, playButton } from "../panels/eventlist.js";
import { fallbackText } from "../shell/frame.js";
import { startNodes } from "../panels/nodetable.js";
import { RecordedList } from "../panels/recordedlist.js";
import { RecordedMap, startMomentMap } from "../panels/recordedmap.js";
import { toast } from "../shell/toasts.js";

const FEED_ROWS = 40;

const showError = (error) => toast(`The recording cannot be read: ${error.message}`, "bad");

/** List the most recent notable events. */
function showFeed(view, narrate, startTime) {
  const items = feedRows(view, "all", FEED_ROWS).map((event) => make("li", {},
    make("time", { class: "muted" }, moment(event.ts, view.src, startTime).replace(/\.\d+$/, "")),
    ` ${narrate(event) ?? fallbackText(event)} `, ...playButton(event, view)));
  if (items.length === 0) items.push(make("li", { class: "muted" }, "Nothing happened before this moment."));
  find("[data-told]").replaceChildren(...items);
}

/** Describe the playback position: the current event, or else the last event in the feed. */
function describePosition(currentEvent, view, narrate) {
  const event = currentEvent ?? view.feed.at(-1);
  if (!event) return "the start";
  return `${currentEvent ? "event" : "after event"} ${count(event.q)}: ${narrate(event) ?? fallbackText(event)}`;
}

/** Show how many marks the time bar has of each class: faults, elections and so on. */
function showTally(marks) {
  const { counts } = marks;
  const entries = Object.entries(MARK_WORDS).filter(([markClass]) => counts[markClass])
    .map(([markClass, label]) => make("span", {}, make("i", { class: `time-mark mark-of-${markClass}` }), `${label}: ${count(counts[markClass])}`));
  find("[data-tally]").replaceChildren(...entries);
}

/** @param {{store: import("../feed/store.js").Store, narrate: Function, moves: import("../feed/playback.js").PlaybackControls, onLevel: Function, onTheme: Function}} shell */
export function start(shell) {
  const { store, narrate, moves, onLevel, onTheme } = shell;
  const lastDrawn = { state: null, marksVersion: -1 };
  const momentLink = find("[data-same-moment]");
  // A recording saved as a single HTML file has no list of transactions, because no server is there to provide it.
  const txList = find("[data-steps]") && new RecordedList(shell, document.body.dataset.replay.replace(/^\/api\//, ""));
  const diagramPanel = find("[data-panel=spacetime]");
  // Only recordings of other programs load the diagram and the judge's beats.
  let messages = null;
  if (diagramPanel) {
    import("../panels/recordedmessages.js").then(({ RecordedMessages }) => {
      messages = new RecordedMessages(diagramPanel);
      lastDrawn.state = null;
      store.wake();
    }).catch(showError);
  }
  // A recording of an external program has a message diagram instead of a map of accounts.
  const accountMap = diagramPanel ? null : new RecordedMap();
  let isJudgedSetDue = Boolean(find("[data-answer]"));
  if (!diagramPanel && !isJudgedSetDue) startMomentMap(shell, new BankStage(shell));
  const updateNodes = startNodes();
  startDrawers();
  onTheme(() => accountMap?.draw());
  let isListOpen = false;
  onLevel(() => {
    lastDrawn.state = null;
    txList?.steps?.redrawText();
  });
  store.subscribe((view) => {
    if (!view.run) return;
    // Listing the transactions makes the site read the whole recording, so wait until the player has loaded.
    if (txList && !isListOpen && "replayReady" in document.body.dataset) {
      isListOpen = true;
      txList.open();
    }
    if (isJudgedSetDue && "replayReady" in document.body.dataset) {
      isJudgedSetDue = false;
      import("../panels/judgedset.js").then(({ showJudgedSet }) => showJudgedSet(shell)).catch(showError);
    }
    if (momentLink) attribute(momentLink, "href", moves.link());
    if (moves.marks.version !== lastDrawn.marksVersion) showTally(moves.marks);
    lastDrawn.marksVersion = moves.marks.version;
    if (lastDrawn.state === view) return;
    lastDrawn.state = view;
    text(find("[data-at]"), describePosition(store.currentEvent, view, narrate));
    updateNodes(view);
    accountMap?.update(view);
    messages?.update(view);
    showFeed(view, narrate, store.timeline.start);
  });
}
