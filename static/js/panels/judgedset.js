/** A set that the judge ran on another program: its beats on the stage, and a table of them. */

import { attribute, find, findAll, make, text } from "../base/dom.js";
import { judgedBeats } from "../stage/judged.js";
import { Stage } from "../stage/stage.js";
import { toast } from "../shell/toasts.js";

const CELLS = ["asked", "possible", "came"];
const VERDICTS = { lost: "lost mark", wrong: "asked again", right: "accepted" };

/** Opens at the store's moment, which is the first lost mark unless the URL names another. */
export async function showJudgedSet({ store, moves, actions }) {
  const { state, events } = await store.between(store.timeline.start, store.timeline.end);
  const beats = judgedBeats(state, events);
  const stage = new Stage(find("#stage"));
  const { player } = stage;
  if (beats.length === 0) return player.say("Nothing was recorded.");
  const rows = beats.map((beat, index) => rowOf(beat, () => {
    player.step(index - player.index);
    find(".first-screen").scrollIntoView({ block: "nearest" });
  }));
  find("[data-requests]").replaceChildren(...rows);
  const lost = beats.flatMap(({ verdict }, index) => (verdict === "lost" ? [index] : []));
  const jumpTo = (index) => (index === undefined ? toast("There is no further mistake.") : player.step(index - player.index));
  actions.earlier = () => jumpTo(lost.findLast((index) => index < player.index));
  actions.later = () => jumpTo(lost.find((index) => index > player.index));
  player.addEventListener("beat", () => {
    const beat = beats[player.index];
    const strip = find("[data-answer]");
    attribute(strip, "data-verdict", beat.verdict ?? null);
    for (const name of CELLS) {
      const [main, reason] = findAll(`[data-cell-of=${name}] dd`, strip);
      text(main, beat[name]?.main ?? "–");
      attribute(main, "data-figure", /^\d+$/.test(main.textContent) && !beat[name].reason ? "" : null);
      text(reason, beat[name]?.reason ?? "");
    }
    for (const [index, row] of rows.entries()) {
      attribute(row, "aria-current", index === player.index ? "step" : null);
      attribute(row, "data-related", beats[index].accounts?.some((id) => beat.accounts?.includes(id)) ? "" : null);
    }
    moves.goto(beat.ts, beat.q);
  });
  stage.play(beats, { index: Math.max(0, beats.findLastIndex(({ q }) => q <= store.view.q)), plays: false });
}

function rowOf(beat, onPick) {
  const button = make("button", { type: "button" }, beat.asked?.main ?? beat.caption);
  button.addEventListener("click", onPick);
  const cellOf = (words) => make("td", {}, words?.main ?? "", words?.reason ? make("span", { class: "muted" }, ` · ${words.reason}`) : "");
  return make("tr", { "data-verdict": beat.verdict ?? "" },
    make("td", { class: "muted" }, beat.place), make("td", {}, button), cellOf(beat.possible), cellOf(beat.came), make("td", {}, VERDICTS[beat.verdict] ?? ""));
}
