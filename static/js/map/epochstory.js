/**
 * What the map says of a replay in epochs. Pure functions of a `replay`: the body of /api/map/epochs/ID/, with all its
 * frames so far.
 */

import { count } from "../base/format.js";
import { percent } from "./story.js";

export const RUN_MS = 2_300;
export const DEPARTURES_MS = 900;
const LASTS_MS = { run: RUN_MS + 1_100, move: DEPARTURES_MS + 1_800, result: 3_000 };

const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
const mean = (values) => values.reduce((sum, value) => sum + value, 0) / values.length;
/** The first epoch had no plan before it, so it counts only if it is alone. */
export const planned = (values) => (values.length > 1 ? values.slice(1) : values);

function runCaption({ epoch, transfers, newcomers }, hasOpenedBeside) {
  const opening = `${plural(newcomers, "new account")} open${newcomers === 1 ? "s" : ""}`;
  const where = hasOpenedBeside ? " beside their first partners" : "";
  if (epoch === 1) return `In the first ${plural(transfers, "transfer")}, ${opening}${where}. Red transfers cross.`;
  return `Epoch ${epoch} runs, ${newcomers ? `and ${opening}${where}` : "among accounts that are known"}.`;
}

function moveCaption({ epoch, moves }) {
  if (!moves) return `Nothing moves before epoch ${epoch}.`;
  return `Before epoch ${epoch}, a plan moves ${plural(moves, "account")}, to keep partners together and the work even.`;
}

function resultBeat({ epochs, baselines, status, error }) {
  const share = percent(mean(planned(epochs.map((epoch) => epoch.cross_shard_pct))));
  const moves = plural(epochs.reduce((sum, epoch) => sum + epoch.moves, 0), "move");
  // The first baseline, and the best of the others.
  const [first, ...others] = baselines.map(({ name, cross_shard_pct: line }) => ({ name, share: mean(planned(line)) }));
  const rivals = [first, others.sort((a, b) => a.share - b.share)[0]].filter(Boolean);
  const against = first ? `, against ${rivals.map((one) => `${percent(one.share)} (${one.name})`).join(" and ")}` : "";
  const stopped = `The replay stopped after epoch ${epochs.length}${error ? `: ${error}` : ""}.`;
  return {
    kind: "result", phase: "Result", epoch: epochs.length, figure: share,
    label: epochs.length > 1 ? `crossed clusters (red lines) in epochs 2 to ${epochs.length}.` : "of the transfers crossed.",
    caption: status === "done" ? `With ${moves}, ${share} crossed${against}.` : stopped,
  };
}

export const isOver = ({ status, epochs, frames }) => (
  !["queued", "running"].includes(status) && frames.length >= epochs.length
);

/** Whether nearly all of the first epoch's accounts are where their first partners are. */
function opensBeside({ cast, frames: [{ owners }] }) {
  const opened = [...owners.keys()].filter((dot) => owners[dot] && cast.first_partners[dot] >= 0);
  return opened.filter((dot) => owners[dot] === owners[cast.first_partners[dot]]).length > 0.9 * opened.length;
}

/** The beats of stage/player.js: for each epoch the moves before it and its transfers, and then the result. */
export function beatsOf(replay) {
  const { epochs, frames } = replay;
  const hasOpenedBeside = opensBeside(replay);
  const beats = epochs.slice(0, frames.length).flatMap((figures, index) => {
    const common = { epoch: index + 1, phase: String(index + 1) };
    const move = {
      ...common, kind: "move", caption: moveCaption(figures),
      figure: count(figures.moves), label: `${figures.moves === 1 ? "account moves" : "accounts move"} to another cluster.`,
    };
    const run = {
      ...common, kind: "run", caption: runCaption(figures, hasOpenedBeside),
      figure: percent(figures.cross_shard_pct), label: `cross in epoch ${index + 1}, which no plan had seen.`,
    };
    return index ? [move, run] : [run];
  });
  if (isOver(replay)) beats.push(resultBeat(replay));
  return beats.map((beat) => ({ ...beat, lasts: LASTS_MS[beat.kind] }));
}

/** The small print beside the phases. */
export function factsOf({ epochs, cast }, { kind, epoch }) {
  const { move_s: seconds, moves, throughput_tps: rate, load_imbalance_pct: uneven } = epochs[epoch - 1];
  const facts = {
    run: [rate && `${count(rate)} transfers a second`, `busiest cluster +${percent(uneven)}`],
    move: [moves && `accounts that stay are faded${rate ? ` · moving took ${seconds.toFixed(1)} s` : ""}`],
    result: [!rate && "counted, not run", "each dot is an account; busy ones are large, among their partners"],
  }[kind];
  const sampled = cast.dots.length < cast.accounts && `${count(cast.dots.length)} accounts are drawn`;
  return [...facts, sampled].filter(Boolean).join(" · ");
}

/** What the page says until the first epoch has run. */
export function waitingCaption({ status, error }) {
  if (status === "queued") return "The replay waits for another benchmark to end.";
  if (status === "running") return "A bank is starting for this file. Its first epoch runs in some seconds.";
  return `The replay ended before its first epoch${error ? `: ${error}` : ""}.`;
}
