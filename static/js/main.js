/**
 * The entry point of every page. It sets up what all pages share (theme, keyboard, status header, time bar), feeds the
 * store from the live websocket or from a recording, and starts the page's own module from pages/.
 *
 * `narrate` turns a trace event into a sentence. A "run" is one recording of the bank, and a "moment" is a point in
 * time within it. `store.head` is the bank's newest state, and `store.view` is the displayed state.
 */

import { writeToUrl } from "./base/query.js";
import { find, show, text } from "./base/dom.js";
import { sitePath } from "./base/site.js";
import { withCurrentLevel, startLevels } from "./shell/level.js";
import { RECORDED_MARKS_MAX } from "./feed/landmarks.js";
import { PlaybackControls, numberParam } from "./feed/playback.js";
import { withNodeNames, narrator, notability } from "./feed/narrate.js";
import { showChecks, showDisks, showFaults } from "./shell/checks.js";
import { startCopy } from "./shell/copy.js";
import { startCorrections } from "./shell/corrections.js";
import { startDrafts } from "./shell/drafts.js";
import { watchDrained } from "./shell/drained.js";
import { closeDrawer } from "./shell/drawer.js";
import { startErrors, watchRecovery } from "./shell/errors.js";
import { present, showBadge, showHeld, startFrame } from "./shell/frame.js";
import { FreshParts } from "./shell/fresh.js";
import { startKeyboard } from "./shell/keyboard.js";
import { startPending } from "./shell/pending.js";
import { startSwaps } from "./shell/swaps.js";
import { startTheme } from "./shell/theme.js";
import { startTerms } from "./shell/terms.js";
import { startToasts, toast } from "./shell/toasts.js";
import { Recorded } from "./feed/recorded.js";
import { Store } from "./feed/store.js";
import { Timeline } from "./feed/position.js";
import { useSentences } from "./base/words.js";

/** The module of each page. The import map in base.html resolves these names. */
const PAGES = {
  cluster: "bank/pages/cluster.js",
  transaction: "bank/pages/transaction.js",
  shards: "bank/pages/shards.js",
  "shards-epochs": "bank/pages/epochs.js",
  redistribution: "bank/pages/redistribution.js",
  benchmark: "bank/pages/benchmark.js",
  benchmarks: "bank/pages/benchmarks.js",
  recording: "bank/pages/cluster.js",
  judged: "bank/pages/judgedrun.js",
  recordings: "bank/pages/recordings.js",
  scenario_run: "bank/pages/scenario.js",
  testset: "bank/pages/testset.js",
  "by-hand": "bank/pages/byhand.js",
  "api-docs": "bank/pages/apidocs.js",
};

const themeListeners = [];
const levelListeners = [];
/** The live connection of the page, if it has one. @type {import("./feed/live.js").Live | null} */
let live = null;
const { page, live: livePath, replay: replayUrl, moment: momentPageUrl } = document.body.dataset;
const openingQuery = new URLSearchParams(location.search);
const store = new Store();
const playback = new PlaybackControls(store, {
  page: momentPageUrl ?? sitePath(), replays: find("[data-replays]") !== null, say: (words) => toast(words),
});

/** Load sentences.json. Returns `narrate`, and `isNotable`, which tests whether an event belongs in event lists. */
async function loadNarrator() {
  const response = await fetch(new URL("./base/sentences.json", import.meta.url));
  const sentences = await response.json();
  useSentences(sentences);
  const narrate = withCurrentLevel(narrator(sentences));
  return { narrate: (...args) => withNodeNames(narrate(...args), store.view), isNotable: notability(sentences) };
}

async function startReplay(recordingUrl, narrate) {
  show(find("#held"), true);
  find("[data-live=what]").textContent = "Recording";
  find("[data-live=where]").textContent = "Loading…";
  const form = find("[data-export]");
  form?.parentElement.addEventListener("beforetoggle", async () => {
    form.inert = true;
    (await import("bank/shell/exports.js")).startExports(store, form);
    form.inert = false;
  }, { once: true });
  const { metadata, recorded } = await Recorded.open(recordingUrl);
  const query = new URLSearchParams(location.search);
  // Do not autoplay a "judged" recording, which is a test of an external program. It opens at the first failure and
  // often lasts under a second.
  const autoplays = query.get("play") === "1" && metadata.src !== "judged";
  const requestedTime = numberParam(query, "t") ?? metadata.opens ?? metadata.start;
  const time = Math.max(metadata.start, Math.min(metadata.end, requestedTime));
  const stretch = await recorded.stretch(time, metadata.end);
  store.replay(new Timeline(stretch, { source: recorded, end: metadata.end }));
  store.subscribe(() => {
    showBadge(store, null);
    showHeld(store, narrate);
  });
  await playback.goto(time, numberParam(new URLSearchParams(location.search), "q"));
  playback.marks.olderMax = RECORDED_MARKS_MAX;
  playback.marks.add(await recorded.marks(metadata.start));
  store.wake();
  document.body.dataset.replayReady = "";
  if (autoplays) {
    // A reload must not start playback again.
    writeToUrl({ play: "" });
    playback.play(true);
  }
}

async function copyLink(link) {
  playback.hold();
  try {
    await navigator.clipboard.writeText(link.href);
    toast("The link to this moment is in the clipboard.", "good");
  } catch (error) {
    toast(`The browser did not let the page copy: ${error.message}. Copy the address of the link by hand.`, "bad");
  }
}

async function takePicture() {
  try {
    // Rarely needed, so loaded on demand.
    const { savePicture } = await import("bank/base/screenshot.js");
    await savePicture(`paxos-bank-${page}`);
    toast("The picture was downloaded.", "good");
  } catch (error) {
    toast(`No picture: ${error.message}`, "bad");
  }
}

/** What keys and `data-do` buttons do, by name. A page's module may replace an action or add its own. */
function startActions() {
  const actions = {
    ...playback.acts,
    present: () => present(),
    keys: () => find("#keys").showModal(),
    close: () => {
      closeDrawer();
      present(false);
    },
    picture: takePicture,
    rewind: () => {
      playback.hold();
      store.wake();
    },
  };
  // Without a time bar there is no playback, so the play key pauses and resumes the view.
  if (!find("#timebar")) actions.play = () => (store.held ? playback.resume() : playback.hold());
  document.addEventListener("click", (event) => {
    const button = event.target.closest("[data-do]");
    if (!button) return;
    if (button.dataset.do !== "theme") button.closest("#menu")?.hidePopover();
    if (button.dataset.do === "dismiss") button.closest("[data-toast]").remove();
    else if (button.dataset.do === "link") {
      event.preventDefault();
      copyLink(button);
    } else actions[button.dataset.do]?.();
  });
  if (livePath || replayUrl) startKeyboard(actions);
  return actions;
}

async function start() {
  const freshParts = new FreshParts();
  startSwaps();
  startFrame();
  startToasts();
  startErrors();
  startCorrections();
  startPending();
  startTheme(() => themeListeners.forEach((listener) => listener()));
  startDrafts(() => live?.status() === "signed-out", toast);
  startCopy();
  const actions = startActions();
  if (!livePath && !replayUrl) return;
  const [{ Why }, { TimeBar }, { showExperiments }, { narrate, isNotable }, pageModule, connection] = await Promise.all([
    import("./shell/why.js"), import("./shell/timebar.js"), import("./shell/experiments.js"),
    loadNarrator(), page in PAGES ? import(PAGES[page]) : null, livePath ? import("bank/shell/connection.js") : null, startTerms(),
  ]);
  pageModule?.start({
    store, narrate, isNotable, moves: playback, actions,
    onTheme: (listener) => themeListeners.push(listener), onLevel: (listener) => levelListeners.push(listener),
  });
  const whyPanel = new Why(store, narrate, momentPageUrl ?? sitePath());
  levelListeners.push(() => whyPanel.redrawText(), store.wake);
  startLevels(() => levelListeners.forEach((listener) => listener()));
  // The header and the time bar have room for only one line, so they always use the plain level of detail.
  const narrateBriefly = (event) => narrate(event, "plain");
  const timeBarRoot = find("#timebar");
  const timeBar = timeBarRoot && new TimeBar(timeBarRoot, store, { narrate: narrateBriefly, moves: playback });
  find("#live").hidden = false;
  store.subscribe((view) => {
    timeBar?.update();
    if (!view.run) return;
    showFaults(view, store.live);
    showChecks(store);
    showDisks(view);
    showExperiments(view, store.live);
  });
  if (livePath) {
    live = connection.startLive(livePath, { store, playback, narrate: narrateBriefly, openingQuery });
    const isConnected = () => live.status() === "live";
    freshParts.start(store, isConnected);
    watchDrained(store, isConnected);
    watchRecovery(store);
    await connection.firstDrawing(store);
    return;
  }
  try {
    await startReplay(replayUrl, narrateBriefly);
  } catch (error) {
    find("[data-live=where]").textContent = `It cannot be played: ${error.message}`;
    text(find("[data-loading]"), `The recording cannot be played: ${error.message}.`);
  }
}

// early.js holds clicks until this event.
start().finally(() => dispatchEvent(new Event("controls-started")));
