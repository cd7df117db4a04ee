/** The name of the step that a beat belongs to. It takes a moment of beats.js. */

import { moveStepAt, wordAt } from "./captions.js";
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
const ELECTION = new Set(["silence", "timeout", "stand", "promise", "elected", "newview"]);
const ROUND = { propose: "Accept", accept: "Accept", chosen: "Known", applied: "Apply" };

/** "" if the beat continues the step before. */
export function phaseOf(moment, previous) {
  const { kind, head, story } = moment;
  if (kind === "caught up" && previous === "Snapshot") return "";
  if (story.batch && (kind === "request" || kind === "reply")) return "Transfer";
  if (head.outcome === "refused") return "Refused";
  if (story.clusters.length > 1 && ELECTION.has(kind)) return "Election";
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
  // "Prepare" is the name of Paxos's first phase, so that of two-phase commit is named after its effect.
  if (word === "prepare" || word.endsWith(" transfers")) return previous === "Vote" ? "" : "Lock";
  if (word === "commit" || word === "abort") return cluster === story.clusters[0] ? "Decide" : "Unlock";
  return "";
}
