/**
 * Says how a beat of a real bank is rebuilt in the sandbox: a bank with the same nodes, leaders, accounts and balances,
 * the same request and faults, and the step of the protocol to play up to (docs/reference/sandbox.md has the notation).
 */

import { isZero } from "../feed/fold/tx.js";
import { entryOf } from "./storyscene.js";

const [CLUSTERS_MAX, NODES_MAX, ACCOUNTS_MAX] = [5, 5, 4];
const STAGES = { propose: "proposed", accept: "accepted", chosen: "chosen", applied: "chosen" };
const STEPS = { vote: "vote", timeout: "timeout", stand: "stand", promise: "promise", elected: "elected" };
const WORDS = new Set([
  "transfer",
  "prepare",
  "commit",
  "abort",
  "NEW-VIEW",
  "freeze",
  "copy",
  "flip",
  "activate",
  "rollback",
  "drop",
]);
/** For a batch's accounts, whose balances are not recorded, and for a receiver of which nothing is known. */
const STAND_IN_BALANCE = 10;

/** The accounts of a transfer that no slot has touched, as when their cluster has no majority. */
export const unrecordedOf = ({ story }) =>
  story.subject.tx ? story.accounts.filter(({ balance }) => balance === undefined).map(({ id }) => id) : [];

/**
 * @param {object} moment of beats.js
 * @param {object} [before] the result for the beat before
 * @param {Record<number, number>} [lastKnown] balances for the accounts of `unrecordedOf`
 * @returns {{bank: string, moves: string[], about: string, caveat: string} | {lacks: string}} `caveat` names the
 *   balances that are not from the recording, and `lacks` says why it cannot be rebuilt
 */
export function reenactmentOf(moment, before, lastKnown = {}) {
  const start = before ?? openingOf(moment, lastKnown);
  if (start.lacks) return start;
  const { kind, head } = moment;
  const move = {
    fault: `kill ${head.n}`,
    return: `restart ${head.n}`,
    "link.cut": `cut ${head.a}-${head.b}`,
    "link.heal": `mend ${head.a}-${head.b}`,
  }[kind];
  const isKnown = (id) => !id || moment.story.clusters.includes(moment.world.nodes[id]?.cluster);
  const next = move ? [head.n, head.a, head.b].every(isKnown) && move : stepOf(moment, start.moves);
  const isRepeated = start.moves.at(-1) === next || (next?.startsWith?.("until") && start.moves.includes(next));
  return next && !isRepeated ? { ...start, moves: [...start.moves, next] } : start;
}

function stepOf({ kind, head, story, world, cluster }, moves) {
  // The same node must win, and the simulated timers would pick another.
  if (kind === "stand") return moves.includes(`stand ${head.n}`) ? "" : `stand ${head.n}`;
  if (kind === "timeout") return "";
  if (kind in STEPS) return `until ${cluster} ${STEPS[kind]}`;
  if (!(kind in STAGES)) return "";
  const slot = story.slots[cluster].findLast((number) => number <= head.s);
  const word = entryOf(story, cluster, slot, world.nodes[head.n].log[slot]?.value).word?.replace(/.*→.*/, "transfer");
  const named = world.nodes[head.n].log[slot]?.value === "NEW-VIEW" ? "NEW-VIEW" : word;
  return WORDS.has(named) && (story.request || story.batch || named === "NEW-VIEW")
    ? `until ${cluster} ${named} ${STAGES[kind]}`
    : "";
}

/** A receiver's balance cannot change the outcome, so it may be made up. */
function accountsOf({ batch, accounts, clusters, request }, lastKnown) {
  if (batch)
    return batch.accounts.slice(0, ACCOUNTS_MAX).map((id) => ({ id, cluster: clusters[0], balance: STAND_IN_BALANCE }));
  return accounts.map((account) => {
    const { id, balance } = account;
    if (balance !== undefined) return account;
    if (id in lastKnown)
      return { ...account, balance: lastKnown[id], caveat: `Account ${id} has its last known balance.` };
    if (id === request?.from) return account;
    return { ...account, balance: STAND_IN_BALANCE, caveat: `The balance of account ${id} is a stand-in.` };
  });
}

function whatLacks({ state, story }, accounts) {
  const { request, batch, clusters, subject, isWhole } = story;
  if (clusters.length > CLUSTERS_MAX || clusters.some((id) => state.clusters[id].nodes.length > NODES_MAX))
    return `a sandbox has at most ${NODES_MAX} nodes in a cluster`;
  if (subject.slot || subject.read || story.returning) return "only a transfer, an election or a batch can be rebuilt";
  if (!isWhole || batch?.accounts.length === 0) return "its start was not recorded";
  if (!subject.tx) return "";
  if (request.bulk || request.legs?.length > 4) return "the sandbox takes only transfers between two accounts";
  return accounts.every(({ balance }) => Number.isSafeInteger(balance) && balance < 1e15)
    ? ""
    : "the balances of its accounts are not known";
}

function openingOf(moment, lastKnown) {
  const { state, story, world, head } = moment;
  const accounts = accountsOf(story, lastKnown);
  const lacks = isZero(story.subject.tx) ? "the sandbox takes no transfers of 0" : whatLacks(moment, accounts);
  if (lacks) return { lacks };
  const { request, batch, clusters, subject } = story;
  const leaderOf = (id) => {
    const nodes = state.clusters[id].nodes.map((node) => world.nodes[node]);
    const hasLed = nodes.find((node) => node.id === (head.silent ?? (story.led.has(head) && head.n)));
    return (hasLed ?? nodes.find(({ role }) => role === "leader") ?? nodes[0]).id;
  };
  const bank = clusters
    .toSorted((a, b) => a - b)
    .map((id) => {
      const own = accounts.filter(({ cluster }) => cluster === id).map((account) => `${account.id}-${account.balance}`);
      const nodes = new Set([leaderOf(id), ...state.clusters[id].nodes]);
      return `${id}:${[...nodes].join(".")}:${own.join(".")}`;
    });
  const dead = clusters
    .flatMap((id) => state.clusters[id].nodes)
    .filter((id) => world.nodes[id].up !== "up" && !(moment.kind === "fault" && id === head.n));
  const moves = dead.map((id) => `kill ${id}`);
  if (subject.tx) moves.push(`pay ${leaderOf(clusters[0])} ${request.from}-${request.to} ${request.amt}`);
  if (batch) moves.push(`move ${accounts.map(({ id }) => id).join(".")} ${clusters[1]}`);
  const caveat = accounts.flatMap((account) => account.caveat ?? []).join(" ");
  return { bank: bank.join("_"), moves, caveat, about: subject.tx ? "transfer" : batch ? "batch" : "election" };
}
