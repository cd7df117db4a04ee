/** The name of the step that a beat belongs to. It takes a moment of beats.js. */

import { isZero } from "../feed/fold/tx.js";
import { reachesMajority } from "../feed/select.js";
import { isAborted, isLeftOpen, moveStepAt, wordAt } from "./captions.js";
import { clusterOf } from "./phrases.js";

const PHASES = {
  request: "Request",
  vote: "Vote",
  reply: "Answer",
  fault: "Fault",
  silence: "Silence",
  timeout: "Timeout",
  stand: "Prepare",
  promise: "Promise",
  elected: "Majority",
  newview: "NEW-VIEW",
  return: "Back",
  catchup: "Catch up",
  snapshot: "Snapshot",
  "caught up": "Catch up",
  "link.cut": "Fault",
  "link.heal": "Heal",
  query: "Confirm",
  confirm: "Confirm",
};
/** A zero transfer takes the same steps, but no lock. */
const WITHOUT_LOCKS = { Lock: "Record", "Late lock": "Late record", Unlock: "Apply" };
const ELECTION = new Set(["silence", "timeout", "stand", "promise", "elected", "newview"]);
const ROUND = { propose: "Accept", accept: "Accept", chosen: "Known", applied: "Apply" };

/** "" if the beat continues the step before. */
export function phaseOf(moment, previous) {
  const phase = phaseOfPayment(moment, previous === WITHOUT_LOCKS["Late lock"] ? "Late lock" : previous);
  return (isZero(moment.story.subject.tx) && WITHOUT_LOCKS[phase]) || phase;
}

const phaseOfRefusal = (moment) => (isLeftOpen(moment) ? "Undecided" : "Refused");

function phaseOfPayment(moment, previous) {
  const { kind, head, story, world } = moment;
  if (kind === "caught up" && previous === "Snapshot") return "";
  if (story.batch && (kind === "request" || kind === "reply")) return "Transfer";
  if (head.outcome === "refused") return phaseOfRefusal(moment);
  if (story.clusters.length > 1 && ELECTION.has(kind))
    return reachesMajority(world, world.nodes[head.n]) ? "Election" : "No majority";
  if (kind === "vote" && previous === "Late lock") return "";
  return kind in ROUND ? phaseOfRound(moment, previous) : (PHASES[kind] ?? "");
}

function phaseOfRound(moment, previous) {
  const { kind, head, story } = moment;
  if (Object.keys(story.roles).length === 0)
    return "tx" in story.subject || "slot" in story.subject ? ROUND[kind] : "Accept";
  const cluster = clusterOf(moment, head.n);
  const slot = story.slots[cluster].findLast((number) => number <= head.s);
  if (story.batch) return moveStepAt(moment, head.n, slot)?.phase ?? "";
  const word = wordAt(moment, head.n, slot) ?? "";
  if (word === "prepare" || word.endsWith(" transfers")) return phaseOfPrepare(moment, slot, previous);
  if (word === "commit" || word === "abort") return cluster === story.clusters[0] ? "Decide" : "Unlock";
  return "";
}

/** "Prepare" is the name of Paxos's first phase, so that of two-phase commit is named after its effect. */
function phaseOfPrepare(moment, slot, previous) {
  const { kind, head, story } = moment;
  const cluster = clusterOf(moment, head.n);
  const isAt = (event) => event.s === slot && clusterOf(moment, event.n) === cluster;
  const fails = [...story.own].some((event) => event.k === "tx.apply" && event.outcome === "aborted" && isAt(event));
  if (fails && (kind === "chosen" || kind === "applied")) return "Abort";
  if (previous === "Vote") return "";
  if (fails) return "Check";
  return cluster !== story.clusters[0] && isAborted(moment) ? "Late lock" : "Lock";
}
