/**
 * The part of reducer.js that tracks node timers, account migrations and the partitioner's progress. A redistribution
 * plan migrates accounts in batches. consensus/trace/fold_moves.py is the same code in Python.
 *
 * Fields: `k` is an event's kind, `n` a node, `cl` a cluster, and `is` a status.
 */

const TIMERS_MAX = 8;
const PLANS_MAX = 10;
const BATCHES_MAX = 40;
/** How many accounts are stored per batch. */
const ACCOUNTS_MAX = 64;
/** How many moved accounts `state.owners` stores. Once it is full, no further accounts are added. */
export const OWNERS_MAX = 20_000;
/** A batch's status after each kind of event. A "flip" hands the batch to its new cluster; "back" is rolled back. */
const BATCH_STATUS = {
  "mig.start": "moving", "mig.chunk": "moving", "mig.flip": "moved", "mig.done": "moved", "mig.abort": "back",
};
const TIMER_STATUS = { "timer.set": "set", "timer.fire": "fired", "timer.cancel": "cancelled" };
const PLAN_STATUS = {
  "mig.plan": "planned", "mig.start": "running", "mig.chunk": "running", "mig.flip": "running",
  "mig.done": "done", "mig.abort": "aborted",
};

/** Record the last change of a node's timer. */
export function onTimerEvent(draft, event) {
  const node = draft.entry("nodes", event.n);
  if (!node) return;
  const timers = { ...node.timers };
  if (!(event.name in timers) && Object.keys(timers).length >= TIMERS_MAX) return;
  timers[event.name] = { is: TIMER_STATUS[event.k], ts: event.ts, due: event.due ?? 0 };
  node.timers = timers;
}

/** Handle `map.epoch`: record the highest epoch so far, and the new owner of the accounts that the event lists. */
export function onMapEpoch(draft, event) {
  draft.state.epoch = Math.max(draft.state.epoch, event.epoch);
  if ("accounts" in event) setOwner(draft, event, event.cl ?? 0);
}

/**
 * Handle `map.moved`, which reports moves whose events the site missed. `rows` is a flat list of triples: account,
 * cluster, epoch.
 */
export function onMapMoved(draft, { rows }) {
  const tripleAt = (index) => rows.slice(3 * index, 3 * index + 3);
  applyClaims(draft, Array.from({ length: Math.floor(rows.length / 3) }, (_, index) => tripleAt(index)));
}

/** Handle `map.opened`. Only the state of a bank that has opened accounts has `births`. */
export function onMapOpened(draft, { rows }) {
  draft.state.births = [...rows];
}

/** Record `cluster` as the owner of the accounts that an event lists. */
function setOwner(draft, { accounts, epochs = [] }, cluster) {
  applyClaims(draft, accounts.map((account, index) => [account, cluster, epochs[index] ?? 0]));
}

/**
 * Update `state.owners`. Each claim is `[account, new owner, epoch]`, where the epoch counts the account's moves.
 *
 * Reports may arrive out of order, so the claim with the higher epoch wins. Claims without an epoch, from older
 * recordings, are applied in order. An account that has returned to its first cluster keeps its entry, so that late
 * reports of earlier moves are still rejected.
 */
function applyClaims(draft, claims) {
  const owners = draft.part("owners");
  let freeEntries = OWNERS_MAX - Object.keys(owners).length;
  for (const [account, cluster, epoch] of claims) {
    const storedClaim = owners[account];
    if (storedClaim === undefined) {
      if (freeEntries > 0) owners[account] = [cluster, epoch || 1];
      freeEntries -= 1;
      continue;
    }
    const [storedCluster, storedEpoch] = storedClaim;
    if (epoch > storedEpoch || (epoch === 0 && cluster !== storedCluster)) {
      owners[account] = [cluster, epoch || storedEpoch + 1];
    }
  }
}

/** Whether a `mig.*` event is about a whole plan rather than one of its batches. */
export const isAboutWholePlan = (event) => !("batch" in event);

/** Update a plan's progress from a `mig.*` event. The states "done" and "aborted" are final. */
export function onMigration(draft, event) {
  if ("accounts" in event && !isAboutWholePlan(event)) {
    recordBatch(draft, event);
    if (event.k === "mig.flip") setOwner(draft, event, event.to ?? 0);
  }
  const plans = draft.part("plans");
  let index = plans.findIndex((plan) => plan.plan === event.plan);
  if (index < 0) {
    const newPlan = { plan: event.plan, state: "", batch: 0, chunks: 0, flips: 0, why: "", ts: 0 };
    draft.push("plans", newPlan, PLANS_MAX);
    index = plans.length - 1;
  }
  const plan = draft.writableChild(plans, index);
  if (plan.state !== "done" && plan.state !== "aborted") {
    plan.state = isAboutWholePlan(event) ? PLAN_STATUS[event.k] : "running";
  }
  plan.ts = event.ts;
  plan.batch = Math.max(plan.batch, event.batch ?? 0);
  plan.chunks += event.k === "mig.chunk" ? 1 : 0;
  plan.flips += event.k === "mig.flip" ? 1 : 0;
  plan.why = event.why ?? plan.why;
}

/** Record the accounts of a migrating batch. */
function recordBatch(draft, event) {
  const batches = draft.part("moves");
  const source = event.cl ?? 0;
  let index = batches.findLastIndex((entry) => entry.from === source && entry.batch === event.batch);
  if (index < 0) {
    const newBatch = {
      plan: event.plan, batch: event.batch, from: source, to: event.to ?? 0,
      accounts: event.accounts.slice(0, ACCOUNTS_MAX), is: "", ts: 0,
    };
    draft.push("moves", newBatch, BATCHES_MAX);
    index = batches.length - 1;
  }
  Object.assign(draft.writableChild(batches, index), { is: BATCH_STATUS[event.k], ts: event.ts });
}

/**
 * Update `state.hg`, the progress of the hypergraph partitioner. `km1` is the cost that it minimizes: a transaction
 * that spans k clusters adds k − 1.
 */
export function onPartitioner(draft, event) {
  let progress = draft.state.hg;
  if (progress.plan !== event.plan || event.k === "hg.snapshot") {
    progress = { plan: event.plan, level: 0, moved: 0, km1: 0, imbalance: 0, ts: 0 };
  }
  const moveCount = event.k === "hg.moves" ? (event.count ?? event.moves.length) : 0;
  const latest = { is: event.k.slice("hg.".length), trial: event.trial ?? false, ts: event.ts };
  const fields = ["level", "vertices", "km1", "imbalance"].filter((name) => name in event);
  const figures = Object.fromEntries(fields.map((name) => [name, event[name]]));
  draft.state.hg = { ...progress, ...figures, ...latest, moved: progress.moved + moveCount };
}
