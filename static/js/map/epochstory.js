/**
 * What the map says of a replay in epochs. Pure functions of a `replay`: the body of /api/map/epochs/ID/, with all its
 * frames so far.
 */

import { count } from "../base/format.js";
import { FLOWS_MAX, flowsBetween } from "./dots.js";
import { FLIGHT_MS } from "./flowers.js";
import { percent } from "./idioms.js";

export const RUN_MS = 2_300;
export const DEPARTURES_MS = 900;
const READING_MS = 1_500;

const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
const mean = (values) => values.reduce((sum, value) => sum + value, 0) / values.length;
/** The first epoch had no plan before it, so it counts only if it is alone. */
const planned = (values) => (values.length > 1 ? values.slice(1) : values);

const UNMOVED = "without moves";
/** Two shares across do not compare if their imbalances differ by more points than this. */
const UNEVEN_POINTS = 10;

/** The baselines, with the main one first: the one that begins as the bank does and never moves an account, or else the best. */
export function rivalsOf({ epochs: [first], baselines }) {
  const isUnmoved = ({ name, cross_shard_pct: [share] }) => name.endsWith("no moves") && Math.abs(share - first.cross_shard_pct) < 0.05;
  return baselines
    .map((one) => (isUnmoved(one) ? { ...one, name: UNMOVED } : one))
    .sort((a, b) => (b.name === UNMOVED) - (a.name === UNMOVED) || mean(planned(a.cross_shard_pct)) - mean(planned(b.cross_shard_pct)));
}

/** The lines of curve.js, with their `share` and `imbalance` in `epoch`, or else in the result. */
export function linesOf({ epochs, baselines }, epoch) {
  const figureOf = (line) => (epoch ? line[epoch - 1] : mean(planned(line.slice(0, epochs.length))));
  const lineOf = (name, role, shares, imbalances) => ({
    name, role, shares: shares.slice(0, epochs.length), share: figureOf(shares),
    // The baselines of release 0.4 have none.
    ...(imbalances && { imbalance: figureOf(imbalances), note: `imbalance ${percent(figureOf(imbalances))}` }),
  });
  return [
    lineOf("with moves", "ours", epochs.map((one) => one.cross_shard_pct), epochs.map((one) => one.load_imbalance_pct)),
    ...baselines.map((one, index) => lineOf(one.name, index ? "more" : "other", one.cross_shard_pct, one.load_imbalance_pct)),
  ];
}

/** The bank's figures, and its main baseline's as `other`. */
function sharesOf(replay, epoch) {
  const [{ share, imbalance, note }, other] = linesOf(replay, epoch);
  return { share, imbalance, ourNote: note, other };
}

/** The heading's answer, and how the caption begins. */
function verdictOf({ share, imbalance, other }) {
  if (other?.name !== UNMOVED) return ["", ""];
  const evened = other.imbalance - imbalance;
  if (Math.round(share) < Math.round(other.share)) {
    return evened < -UNEVEN_POINTS ? ["Partly.", "Moving helped, but made the load less even"] : ["Yes.", "Moving helped"];
  }
  return evened > UNEVEN_POINTS ? ["Partly.", "Moving only evened out the load"] : ["No.", "Moving did not help"];
}

function runCaption({ epoch, newcomers, moves }, { share, other }, hasOpenedBeside) {
  if (epoch === 1) {
    const opening = hasOpenedBeside ? "A new account joins its first partner's cluster" : `The bank opens ${plural(newcomers, "account")}`;
    return `Epoch 1: no moves yet, and ${percent(share)} of the transfers cross. ${opening}.`;
  }
  const moved = `Epoch ${epoch}: ${plural(moves, "account")} moved, and ${percent(share)} of the transfers cross clusters`;
  return other?.name === UNMOVED ? `${moved}, instead of ${percent(other.share)}.` : `${moved}.`;
}

function resultBeat({ epochs, baselines, status, error }) {
  const shares = sharesOf({ epochs, baselines });
  const { share, other } = shares;
  const moves = plural(epochs.reduce((sum, epoch) => sum + epoch.moves, 0), "move");
  const [answer, helped] = verdictOf(shares);
  const against = other ? `, against ${percent(other.share)} ${helped ? "without" : `if ${other.name}`}` : "";
  const stopped = `The replay stopped after epoch ${epochs.length}${error ? `: ${error}` : ""}.`;
  return {
    kind: "result", phase: "Result", epoch: epochs.length, ...shares, when: epochs.length > 2 ? `epochs 2 to ${epochs.length}` : `epoch ${epochs.length}`,
    answer: status === "done" ? answer : "", lasts: 2 * READING_MS,
    caption: status === "done" ? `${helped ? `${helped}: with` : "With"} ${moves}, ${percent(share)} of the transfers crossed clusters${against}.` : stopped,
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
    const { epoch, moves } = figures;
    const shares = sharesOf(replay, index + 1);
    const lasts = (moves ? DEPARTURES_MS + FLIGHT_MS : 0) + RUN_MS + READING_MS;
    return { kind: "run", epoch, moves, ...shares, when: `epoch ${epoch}`, phase: String(epoch), caption: runCaption(figures, shares, hasOpenedBeside), lasts };
  });
  return isOver(replay) ? [...beats, resultBeat(replay)] : beats;
}

/** The arrows of the moves that a beat begins with; none if they are too many to tell apart. */
export function flowsOf(frames, { moves, epoch }) {
  const flows = moves && epoch > 1 ? flowsBetween(frames[epoch - 2].owners, frames[epoch - 1].owners) : [];
  return flows.length > FLOWS_MAX ? [] : flows.map((flow) => ({ ...flow, most: flows[0].count }));
}

/** Each cluster's share of the accesses: in `epoch`, or in a result in all epochs but the first. */
export function workOf(frames, kind, epoch) {
  const counted = kind === "run" ? [frames[epoch - 1]] : planned(frames);
  const loads = frames[0].loads.map((_, cluster) => mean(counted.map((frame) => frame.loads[cluster])));
  return loads.map((load) => (100 * load) / (loads.length * mean(loads) || 1));
}

/** The small print beside the phases. */
export function factsOf({ epochs, cast }, { epoch }) {
  const sampled = cast.dots.length < cast.accounts && `${count(cast.dots.length)} accounts are drawn`;
  return [!epochs[epoch - 1].throughput_tps && "dry run, no bank", sampled].filter(Boolean).join(" · ");
}

/** What the page says until the first epoch has run. */
export function waitingCaption({ status, error }) {
  if (status === "queued") return "The replay waits for another benchmark to end.";
  if (status === "running") return "A bank is starting for this file. Its first epoch runs in some seconds.";
  return `The replay ended before its first epoch${error ? `: ${error}` : ""}.`;
}
