/**
 * Transfers that play from their own steps, without Paxos. The steps are those of a run of real processes (see
 * causalorder.test.mjs), whose followers are made to report late. Every caption is checked against the steps.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { useSentences } from "../../static/js/base/words.js";
import { beatsOf } from "../../static/js/stage/beats.js";
import { traceOfSteps } from "../../static/js/stage/storedsteps.js";
import { reporterOf } from "../../static/js/stage/world.js";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
const [STATE, ...RUN] = read("../data/replays.ndjson").trimEnd().split("\n").map((line) => JSON.parse(line));
useSentences(JSON.parse(read("../../static/js/base/sentences.json")));

const ORDERS = 100;
const LEADERS = [1, 4];
/** By payer: the kinds of beats of a local transfer, one across, an overdraft of each, and one that times out. */
const STORIES = {
  1: "request applied reply",
  21: "request applied applied vote applied reply tell applied receive",
  22: "request applied reply tell applied vote applied receive",
  23: "request applied reply",
  4000: "request applied applied reply tell",
};

const clusterOf = (node) => STATE.nodes[node].cluster;
const stepsOf = (payer) => {
  const { tx } = RUN.find(({ k, from }) => k === "tx.submit" && from === Number(payer));
  return RUN.filter((event) => event.tx === tx).sort((a, b) => a.ts - b.ts);
};

/** Each follower falls further behind with each step, by up to 2, 20 or 200 ms. */
function withLateFollowers(steps, seed) {
  let state = seed;
  const random = () => (state = (state * 48_271 + 11) % 2_147_483_647) % 1_000;
  const lags = {};
  const late = steps.map((step) => {
    const node = reporterOf(step);
    if (LEADERS.includes(node) || step.m) return step;
    lags[node] = (lags[node] ?? 0) + 2 * random() * 10 ** (seed % 3);
    return { ...step, ts: step.ts + lags[node] };
  });
  return late.sort((a, b) => a.ts - b.ts);
}

function play(steps) {
  const ids = new Set(steps.map((step) => clusterOf(reporterOf(step))));
  const { state, events } = traceOfSteps({ steps, clusters: [...ids].map((id) => STATE.clusters[id]) });
  return beatsOf(state, events, { tx: steps[0].tx }).beats;
}

/** Each sentence, and the step that it claims. */
const CLAIMS = [
  [/^The transfer reaches n(\d)/, (n) => ({ k: "tx.submit", n })],
  [/^Cluster (\d) locks account (\d+) /, (cl, account) => ({ k: "tx.lock", cl, accounts: account })],
  [/^Cluster (\d) votes yes/, (cl) => ({ k: "tx.vote", cl, yes: true })],
  [/^(Committed|Aborted) in cluster (\d)/, (word, cl) => ({ k: "tx.apply", cl, outcome: word.toLowerCase() })],
  [/^n(\d) applies slot (\d+), and the transfer commits/, (n, s) => ({ k: "tx.apply", n, s, outcome: "committed" })],
  [/^n(\d) applies slot (\d+), and the transfer aborts/, (n, s) => ({ k: "tx.apply", n, s, outcome: "aborted" })],
  [/^The client has its answer: (\w+)/, (outcome) => ({ k: "tx.reply", outcome })],
  [/^n(\d) sends the decision/, (n) => ({ k: "msg.send", m: "tx.decision", n })],
  [/^The acknowledgement arrives/, () => ({ k: "msg.recv", m: "tx.ack" })],
];

function stepClaimedBy(caption, steps) {
  const [pattern, fieldsOf] = CLAIMS.find(([sentence]) => sentence.test(caption)) ?? assert.fail(caption);
  const fields = Object.entries(fieldsOf(...pattern.exec(caption).slice(1)));
  const step = steps.find((one) => fields.every(([name, value]) => String(one[name]) === String(value)));
  return step ?? assert.fail(`no step says: ${caption}`);
}

/** The captions are true and in the order of their steps, and a card is locked from its lock until its outcome. */
function assertTrue(beats, steps) {
  const claimed = beats.map(({ caption }) => stepClaimedBy(caption, steps));
  assert.deepEqual(claimed, claimed.toSorted((a, b) => steps.indexOf(a) - steps.indexOf(b)));
  for (const [index, { scene, caption }] of beats.entries()) {
    for (const { id, accounts } of scene.clusters) {
      const last = claimed.slice(0, index + 1).findLast(({ k, cl }) => cl === id && /lock|apply/.test(k));
      const locked = accounts.filter((card) => card.locked).map((card) => card.id);
      assert.deepEqual(locked, last?.accounts ?? [], caption);
    }
  }
}

for (const [payer, story] of Object.entries(STORIES)) {
  test(`the transfer of account ${payer} is told truly, however late the followers report`, () => {
    for (let seed = 1; seed <= ORDERS; seed += 1) {
      const steps = withLateFollowers(stepsOf(payer), seed);
      const beats = play(steps);
      assert.equal(beats.map(({ kind }) => kind).join(" "), story, `order ${seed}`);
      assertTrue(beats, steps);
    }
  });
}

test("a commit that only followers have reported is not told before the decision is sent", () => {
  const steps = stepsOf(21).filter(({ k, n, m }) => !(k === "tx.apply" && n === 4) && m !== "tx.ack");
  for (let seed = 1; seed <= ORDERS; seed += 1) {
    const late = withLateFollowers(steps, seed);
    assertTrue(play(late), late);
  }
});

test("the picture has the leaders, the accounts and each cluster's own colour, but no logs", () => {
  const toThird = (node) => (node >= 4 && node <= 6 ? node + 3 : node);
  const steps = stepsOf(21).map((step) => ({ ...step, n: toThird(step.n), ...(step.m && { to: toThird(step.to) }) }));
  const { clusters } = play(steps).at(-1).scene;
  const leadersOf = (nodes) => nodes.filter(({ role }) => role === "leader").map(({ id }) => id);
  assert.deepEqual(
    clusters.map(({ hue, nodes, accounts, slots }) => [hue, leadersOf(nodes), accounts.map(({ text }) => text), slots]),
    [[1, [1], ["has paid 1"], []], [3, [7], ["has got 1"], []]],
  );
});

test("a recording that lacks a transfer's rounds tells it in the same way", () => {
  const events = RUN.filter(({ k, tx }) => tx || !/^(paxos|msg)\./.test(k));
  const steps = stepsOf(21);
  assertTrue(beatsOf(STATE, events, { tx: steps[0].tx }).beats, steps);
});
