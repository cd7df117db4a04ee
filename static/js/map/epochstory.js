/**
 * What the map says of a replay in epochs. Pure functions of a `replay`: the body of /api/map/epochs/ID/, with all its
 * frames so far.
 */

import { count } from "../base/format.js";
import { percent } from "./story.js";

export const RUN_MS = 2_300;
export const DEPARTURES_MS = 900;
const LASTS_MS = { run: RUN_MS + 1_100, move: DEPARTURES_MS + 1_800, result: 3_000 };

export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
const mean = (values) => values.reduce((sum, value) => sum + value, 0) / values.length;
/** The first epoch had no plan before it, so it counts only if it is alone. */
export const planned = (values) => (values.length > 1 ? values.slice(1) : values);

function runCaption({ epoch, transfers, newcomers, cross_shard_pct: share }, hasOpenedBeside) {
  if (epoch > 1) return `Epoch ${epoch} runs the next ${plural(transfers, "transfer")}, which no plan has seen: ${percent(share)} cross clusters.`;
  const opening = hasOpenedBeside ? "A new account joins its first partner's cluster" : `They open ${plural(newcomers, "account")}`;
  return `Epoch 1 runs the first ${plural(transfers, "transfer")}. ${opening}.`;
}

function moveCaption({ epoch, moves }) {
  if (!moves) return `Nothing moves before epoch ${epoch}.`;
  return `Before epoch ${epoch}, the bank moves ${plural(moves, "account")}, by who has paid whom so far.`;
}

function resultBeat({ epochs, baselines, status, error }) {
  const share = mean(planned(epochs.map((epoch) => epoch.cross_shard_pct)));
  const moves = plural(epochs.reduce((sum, epoch) => sum + epoch.moves, 0), "move");
  const rivals = baselines.map(({ name, cross_shard_pct: line }) => ({ name, share: mean(planned(line)) }));
  rivals.sort((a, b) => a.share - b.share);
  const against = rivals.length ? ` The best of the other placements has ${percent(rivals[0].share)}.` : "";
  const span = epochs.length > 1 ? `in epochs 2 to ${epochs.length}` : "in its one epoch";
  const stopped = `The replay stopped after epoch ${epochs.length}${error ? `: ${error}` : ""}.`;
  return {
    kind: "result", phase: "Result", epoch: epochs.length, figure: percent(share), bars: [{ share }, ...rivals],
    label: `crossed clusters ${span}`,
    caption: status === "done" ? `With ${moves}, ${percent(share)} of the transfers crossed.${against}` : stopped,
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
  const { epochs, frames, baselines } = replay;
  const hasOpenedBeside = opensBeside(replay);
  const beats = epochs.slice(0, frames.length).flatMap((figures, index) => {
    const common = { epoch: index + 1, phase: String(index + 1) };
    const move = {
      ...common, kind: "move", caption: moveCaption(figures),
      figure: count(figures.moves), label: `${figures.moves === 1 ? "account moves" : "accounts move"} to another cluster`,
    };
    const run = {
      ...common, kind: "run", caption: runCaption(figures, hasOpenedBeside),
      figure: percent(figures.cross_shard_pct), label: "of this epoch's transfers cross clusters",
    };
    if (index > 0) return [move, run];
    const rivals = baselines.slice(0, 1).map(({ name, cross_shard_pct: [share] }) => ({ name, share }));
    return [{ ...run, bars: [{ share: figures.cross_shard_pct }, ...rivals] }];
  });
  if (isOver(replay)) beats.push(resultBeat(replay));
  return beats.map((beat) => ({ ...beat, lasts: LASTS_MS[beat.kind] }));
}

/** The small print beside the phases. */
export function factsOf({ epochs, frames, cast }, { kind, epoch }) {
  const { move_s: seconds, moves, throughput_tps: rate, predicted_low_pct: low, predicted_high_pct: high } = epochs[epoch - 1];
  const { loads } = frames[epoch - 1];
  const facts = {
    run: [`the busiest cluster does ${percent((100 * Math.max(...loads)) / (loads.length * mean(loads) || 1))} of the work`],
    move: [moves && rate && `took ${seconds.toFixed(1)} s`, Number.isFinite(low) && `${Math.round(low)} to ${percent(high)} are expected to cross next`],
    result: [!rate && "counted, not run", plural(cast.accounts, "account")],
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
