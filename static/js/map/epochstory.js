/**
 * What the map says of a replay in epochs. Pure functions of a `replay`: the body of /api/map/epochs/ID/, with all its
 * frames so far.
 */

import { count } from "../base/format.js";
import { FLIGHT_MS } from "./flowers.js";
import { percent } from "./story.js";

export const RUN_MS = 2_300;
export const DEPARTURES_MS = 900;
const READING_MS = 1_500;

export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
const mean = (values) => values.reduce((sum, value) => sum + value, 0) / values.length;
/** The first epoch had no plan before it, so it counts only if it is alone. */
export const planned = (values) => (values.length > 1 ? values.slice(1) : values);

const UNMOVED = "if nothing moved";

/** The baselines, with the best first. One that begins as the bank does, and never moves an account, is named for that. */
export function rivalsOf({ epochs: [first], baselines }) {
  const isUnmoved = ({ name, cross_shard_pct: [share] }) => name.endsWith("no moves") && Math.abs(share - first.cross_shard_pct) < 0.05;
  return baselines
    .map((one) => (isUnmoved(one) ? { ...one, name: UNMOVED } : one))
    .sort((a, b) => mean(planned(a.cross_shard_pct)) - mean(planned(b.cross_shard_pct)));
}

/** A bar for the bank, for the best baseline, and for the one without moves. `shareOf` makes one share of those of all epochs. */
const barsOf = ({ epochs, baselines }, shareOf) => [
  { share: shareOf(epochs.map((epoch) => epoch.cross_shard_pct)) },
  ...baselines.filter(({ name }, rank) => rank === 0 || name === UNMOVED).map(({ name, cross_shard_pct: line }) => ({ name, share: shareOf(line.slice(0, epochs.length)) })),
];

function runCaption({ epoch, transfers, newcomers, moves }, [{ share }, ...others], hasOpenedBeside) {
  if (epoch === 1) {
    const opening = hasOpenedBeside ? "A new account joins its first partner's cluster" : `They open ${plural(newcomers, "account")}`;
    return `Epoch 1 runs the first ${plural(transfers, "transfer")}; red ones cross. ${opening}.`;
  }
  const unmoved = others.find(({ name }) => name === UNMOVED);
  const [moved, next] = [`bank moves ${plural(moves, "account")}`, `the next ${plural(transfers, "transfer")}`];
  if (!unmoved) return `The ${moved}, and runs ${next}.`;
  const helps = Math.round(share) < Math.round(unmoved.share);
  return `It ${helps ? "helps" : "does not help"} here: the ${moved}, and ${helps ? "" : "no "}fewer of ${next} cross.`;
}

function resultBeat({ epochs, baselines, status, error }) {
  const bars = barsOf({ epochs, baselines }, (line) => mean(planned(line)));
  const [{ share }, best] = bars;
  const moves = plural(epochs.reduce((sum, epoch) => sum + epoch.moves, 0), "move");
  const isUnmoved = best?.name === UNMOVED;
  const answer = isUnmoved ? `Moving ${Math.round(share) < Math.round(best.share) ? "helped" : "did not help"}: with` : "With";
  const against = best ? `; ${isUnmoved ? "without them" : "in the best other placement"}, ${percent(best.share)}` : "";
  const span = epochs.length > 1 ? `in epochs 2 to ${epochs.length}` : "in its one epoch";
  const stopped = `The replay stopped after epoch ${epochs.length}${error ? `: ${error}` : ""}.`;
  return {
    kind: "result", phase: "Result", epoch: epochs.length, figure: percent(share), bars, span, lasts: 2 * READING_MS,
    label: "of transfers crossed clusters",
    caption: status === "done" ? `${answer} ${moves}, ${percent(share)} of the transfers crossed${against}.` : stopped,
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

/** The beats of stage/player.js: one for each epoch, and then the result. */
export function beatsOf(replay) {
  const hasOpenedBeside = opensBeside(replay);
  const beats = replay.epochs.slice(0, replay.frames.length).map((figures, index) => {
    const { epoch, moves, cross_shard_pct: share } = figures;
    const bars = barsOf(replay, (line) => line[index]);
    return {
      kind: "run", epoch, moves, bars, phase: String(epoch), span: `in epoch ${epoch}`, caption: runCaption(figures, bars, hasOpenedBeside),
      figure: percent(share), label: "of transfers cross clusters", lasts: (moves ? DEPARTURES_MS + FLIGHT_MS : 0) + RUN_MS + READING_MS,
    };
  });
  return isOver(replay) ? [...beats, resultBeat(replay)] : beats;
}

/** The small print beside the phases. */
export function factsOf({ epochs, frames, cast }, { kind, epoch }) {
  const { throughput_tps: rate } = epochs[epoch - 1];
  const { loads } = frames[epoch - 1];
  const facts = {
    run: [`the busiest cluster does ${percent((100 * Math.max(...loads)) / (loads.length * mean(loads) || 1))} of the work`],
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
