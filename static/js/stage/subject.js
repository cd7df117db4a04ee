/**
 * Selects the events that belong to a subject, which is one of:
 *
 * - `{tx}`: a transaction;
 * - `{cluster, slot}`: one round of Paxos;
 * - `{cluster, ballot}`: an election, from the fault that caused it;
 * - `{node, since}`: a node's first fault or return from the time `since` on, and what follows from it;
 * - `{cluster, healed}`: links that work again from the time `healed` on, and the node that catches up;
 * - `{move}`: a batch of a migration, as "<source>.<number>", and one transfer that meets it;
 * - `{read}`: a read.
 *
 * Faults and elections that happen meanwhile in the subject's clusters belong to it too.
 */

import { compareBallots } from "../feed/fold/ballots.js";
import { clusterOf } from "../feed/select.js";
import { rivalsOf } from "./rivals.js";
import { FAULTS, RETURNS, advance, reporterOf, worldOf } from "./world.js";

/** How long followers get to learn the result, and a node that returns to catch up. */
const AFTERMATH_US = 1_000_000;
/** How long before an election its cause is looked for, and the least time that is waited for its winner. */
const ELECTION_US = 3_000_000;
const ELECTION_MESSAGES = new Set(["prevote", "prepare", "promise", "newview", "nack"]);

/** The log entry that leaves a batch in each state. */
const ENTRY_BY_STATE = { frozen: "freeze", reserved: "reserve", copied: "copy", flipped: "flip", active: "activate", "rolled back": "rollback", dropped: "drop" };
const FINDERS = { tx: transaction, slot, ballot: election, node: faultOrReturn, healed: heal, move, read };

const isAbout = (event, tx) => event.tx === tx || Boolean(event.txs?.includes(tx));
const isRefusal = (event) => event?.k === "tx.reply" && event.outcome === "refused";
/** Of a snapshot's many chunks, the first request and the last answer stand for all. */
const isStepOfCatchingUp = (event) => "first" in event || "checkpoint" in event || (event.done ?? event.chunk === 0);
const accountsOf = (request) => request.legs?.filter((_, index) => index % 2 === 0) ?? [request.from, request.to];

/**
 * @param {object[]} events those after `state`, from `inTimeOrder`
 * @returns {object | null} null if the subject is not in the events. `shown` is the set of its events, `led` that of
 *   all events which happen at a leader, `slots` has its slots by cluster, `isWhole` and `isOver` say whether its start
 *   and end are there, `mayGoOn` that it is over only because its time is up, and `entries` has what is known of the
 *   value that each slot ends up with.
 */
export function select(state, events, subject) {
  const led = new Set();
  const world = worldOf(state);
  for (const event of events) {
    if (world.nodes[reporterOf(event)]?.role === "leader") led.add(event);
    advance(world, event);
  }
  const clusterAt = (event) => state.nodes[reporterOf(event) || event.a]?.cluster;
  const finder = FINDERS[Object.keys(FINDERS).find((name) => name in subject)];
  const found = finder({ state, events, led, clusterAt }, subject);
  if (!found) return null;
  const story = { slots: {}, roles: {}, accounts: [], returning: 0, isWhole: true, ...found, own: new Set(found.own), entries: {}, subject, led };
  const near = events.filter((event) => story.clusters.includes(clusterAt(event)) && event.ts >= story.from && event.ts <= story.to + AFTERMATH_US);
  for (const event of events) if (event.value && event.ts < story.from) noteEntry(story, `${clusterAt(event)} ${event.s}`, event);
  for (const id of story.clusters) story.slots[id] = [...new Set(story.slots[id])];
  for (const event of near) {
    const slots = story.slots[clusterAt(event)];
    const add = (number) => slots.includes(number) || slots.push(number);
    if (event.value) noteEntry(story, `${clusterAt(event)} ${event.s}`, event);
    if (event.ts > story.to) continue;
    if (event.k === "paxos.leader") event.again?.forEach(add);
    if (event.m === "newview") add(event.last + 1); // the NEW-VIEW entry follows the slots that are proposed again
    if (event.k === "paxos.accepted" && event.value === "NEW-VIEW") add(event.s);
  }
  for (const slots of Object.values(story.slots)) slots.sort((a, b) => a - b);
  story.shown = new Set(near.filter(shows(state, story, clusterAt)));
  return Object.assign(story, rivalsOf(events, story));
}

/** `word` is what the slot does for the subject, and `others` counts the entries that share the slot. */
function noteEntry({ entries, wordOf }, key, event) {
  if (entries[key]?.isChosen) return;
  const others = Object.values(event.holds ?? {}).reduce((sum, number) => sum + number, -1);
  entries[key] = { value: event.value, txs: event.txs, holds: event.holds, word: wordOf?.(event) || "", others, isChosen: event.k === "paxos.applied" };
}

function shows(state, story, clusterAt) {
  const watermarks = new Map();
  /** Whether `watermark` is the first that tells `whom` of one of the slots. */
  const isNews = (whom, slots, watermark = 0) => {
    const old = watermarks.get(whom) ?? 0;
    watermarks.set(whom, Math.max(old, watermark));
    return slots.some((number) => old < number && number <= watermark);
  };
  return (event) => {
    const slots = story.slots[clusterAt(event)];
    const isInTime = event.ts <= story.to;
    // What the others do with the slots that a returning node has missed is not its story.
    const isSlotEvent = ["paxos.accepted", "paxos.chosen", "paxos.applied"].includes(event.k) || ["accept", "accepted"].includes(event.m);
    if (story.returning && isSlotEvent && (event.n !== story.returning || event.k === "paxos.accepted" || event.m)) return false;
    if (story.own.has(event)) return isInTime || (event.k !== "tx.submit" && event.k !== "tx.reply");
    if (typeof event.tx === "string") return false;
    if (event.k === "paxos.chosen" || (event.k === "status" && event.n === story.returning)) return isNews(event.n, slots, event.s ?? event.watermark);
    if (event.k === "paxos.accepted" || event.k === "paxos.applied") return slots.includes(event.s);
    if (event.k.startsWith("msg.")) {
      if (state.nodes[event.n]?.cluster !== state.nodes[event.to]?.cluster) return false;
      if (event.m === "catchup" || event.m === "snapshot") return isInTime && isStepOfCatchingUp(event) && [event.n, event.to].includes(story.returning);
      if (ELECTION_MESSAGES.has(event.m)) return isInTime;
      const reportsChosen = isNews(`${event.k} ${event.n}>${event.to}`, slots, event.w);
      return event.m === "accept" || event.m === "accepted" ? slots.includes(event.s) : reportsChosen && !story.returning;
    }
    const kinds = ["timer.fire", "paxos.ballot", "paxos.leader", "link.cut", "link.heal"];
    return isInTime && (event.k in FAULTS || RETURNS.has(event.k) || kinds.includes(event.k));
  };
}

/**
 * The attempts of a transaction, each as the list of its events at leaders. An attempt ends with a refusal. Of those
 * that one node refuses for one reason, all but the first are `repeated`.
 */
function attemptsOf(own, led) {
  const attempts = [[]];
  for (const event of own.filter((other) => led.has(other) || other.k === "tx.reply" || other.k === "tx.submit")) {
    if (event.k === "tx.submit" && isRefusal(attempts.at(-1).findLast(({ k }) => k === "tx.reply"))) attempts.push([]);
    attempts.at(-1).push(event);
  }
  const endOf = (attempt) => attempt.filter(isRefusal).map(({ n, why }) => `${n} ${why}`).join();
  const repeated = attempts.filter((attempt, index) => endOf(attempt) && attempts.findIndex((other) => endOf(other) === endOf(attempt)) < index);
  return { attempts, repeated: new Set(repeated.flat()) };
}

/**
 * Between clusters a message is repeated, to every node, until it is answered. This keeps a sender's first try, and the
 * copy that reaches each leader.
 */
function withoutRepeats(events, { led, state }, attemptOf = () => 0) {
  const clusterOf = (id) => state.nodes[id]?.cluster;
  const seen = new Set();
  const isFirst = (...key) => !seen.has(key.join()) && Boolean(seen.add(key.join()));
  const kept = new Set();
  for (const event of events.filter(({ m }) => m)) {
    const { k, m, step, n, to, mid } = event;
    const what = [m, step, attemptOf(event)];
    const isForwarded = clusterOf(n) === clusterOf(to);
    const isNews = k === "msg.recv" && led.has(event) && isFirst("heard", what, to);
    const counts = k === "msg.recv" ? led.has(event) && !isForwarded && isFirst("got", what, n, to) : !isForwarded && isFirst("sent", what, n, clusterOf(to));
    if (isNews || counts) kept.add(mid || event);
  }
  return events.filter((event) => !event.m || kept.has(event.mid || event));
}

function transaction(trace, { tx }) {
  const { state, events, led, clusterAt } = trace;
  const all = events.filter((event) => isAbout(event, tx));
  if (all.length === 0) return null;
  const { attempts, repeated } = attemptsOf(all, led);
  const slotOf = (event) => `${clusterAt(event)} ${event.s}`;
  const repeatedSlots = new Set([...repeated].filter(({ s }) => s).map(slotOf));
  const attemptOf = ({ ts }) => attempts.findLastIndex((attempt) => attempt[0]?.ts <= ts);
  const own = withoutRepeats(all.filter((event) => !repeated.has(event) && !(event.s && repeatedSlots.has(slotOf(event)))), trace, attemptOf);
  const request = own.find(({ k }) => k === "tx.submit");
  const reply = own.find((event) => event.k === "tx.reply" && !isRefusal(event));
  const final = attempts.at(-1)[0] ?? own[0];
  const accounts = (request && !request.bulk ? accountsOf(request) : []).map((id) => {
    const applied = events.find((event) => event.k === "paxos.applied" && event.ts >= final.ts && event.accounts?.includes(id));
    return { id, cluster: applied ? clusterAt(applied) : clusterOf(state, id)?.id, balance: applied?.before?.[applied.accounts.indexOf(id)] };
  });
  const known = (ids) => [...new Set(ids)].filter((id) => id in state.clusters);
  // A cluster that has only refused the request takes no part in the commit.
  const parties = known([...[final, ...own.filter(({ ts }) => ts >= final.ts)].map(clusterAt), ...accounts.map(({ cluster }) => cluster)]);
  const clusters = known([...parties, ...own.map(clusterAt)]);
  const roles = parties.length > 1 ? Object.fromEntries(parties.map((id, index) => [id, index === 0 ? "coordinator" : "participant"])) : {};
  const slots = Object.fromEntries(clusters.map((id) => [id, own.filter((event) => clusterAt(event) === id && event.s && event.k !== "tx.reply").map(({ s }) => s)]));
  const isSettled = (id) => !own.some((event) => event.k === "tx.lock" && clusterAt(event) === id)
    || own.some((event) => event.k === "tx.apply" && clusterAt(event) === id);
  const last = own.findLast((event) => led.has(event) || event.k === "tx.reply");
  const isQuiet = Boolean(last) && events.at(-1).ts > Math.max(last.ts, attempts.at(-1).at(-1).ts) + AFTERMATH_US;
  const lacksReply = !reply && isQuiet && own.some((event) => event.k === "tx.apply" && led.has(event));
  const isOver = (Boolean(reply) || lacksReply || (isQuiet && isRefusal(last))) && clusters.every(isSettled);
  const wordOf = ({ txs, does, value }) => txs?.includes(tx) && (does?.[txs.indexOf(tx)] ?? value?.replace(/ \+.*/, ""));
  return {
    clusters, roles, slots, accounts, own, request, wordOf, isOver, isWhole: Boolean(request), refusals: all.filter(isRefusal).length,
    closing: own.findLast(({ k, m }) => k === "msg.recv" && m === "tx.ack"), note: lacksReply ? "The answer to the client was not recorded." : "",
    from: own[0].ts, to: isOver ? last.ts : events.at(-1).ts,
  };
}

function move(trace, { move: id }) {
  const { state, events, led, clusterAt } = trace;
  const [source, number] = id.split(".").map(Number);
  const reports = events.filter((event) => event.k.startsWith("mig.") && event.batch === number && clusterAt(event) === source);
  const { to: destination, accounts = [] } = reports[0] ?? state.moves?.findLast(({ from, batch }) => from === source && batch === number) ?? {};
  const applied = events.filter((event) => event.batches?.[id]);
  const clusters = [source, destination ?? applied.map(clusterAt).find((cluster) => cluster !== source)];
  if (applied.length === 0 || !clusters.every((cluster) => cluster in state.clusters)) return null;
  const slots = Object.fromEntries(clusters.map((cluster) => [cluster, applied.filter((event) => clusterAt(event) === cluster).map(({ s }) => s)]));
  const stateAt = (event) => applied.find((other) => other.s === event.s && clusterAt(other) === clusterAt(event))?.batches[id];
  const from = Math.min(applied[0].ts, events.find((event) => event.k === "paxos.accepted" && stateAt(event))?.ts ?? Infinity);
  const all = events.filter((event) => event.move === id);
  // The reservation travels with the copy, unless that needs several chunks.
  const hasChunks = applied.some((event) => event.batches[id] === "reserved");
  const messages = withoutRepeats(all.filter(({ m, step }) => hasChunks || (m !== "move.reserve" && step !== "reserved")), trace);
  const closing = messages.find((event) => event.k === "msg.recv" && led.has(event) && (event.m === "move.activate" || event.step === "dropped"));
  const end = closing ?? reports.find(({ k }) => k === "mig.done");
  const met = transferMeeting(trace, accounts, clusters, from, end?.ts ?? Infinity);
  const states = new Set(applied.map((event) => event.batches[id]));
  const lacking = (states.has("rolled back") ? ["frozen", "dropped"] : ["frozen", "copied", "flipped", "active"]).filter((name) => !states.has(name));
  return {
    clusters, slots, roles: { [source]: "source", [clusters[1]]: "destination" }, batch: { id, number, accounts }, own: [...messages, ...met.own], closing,
    request: met.own[0], refusals: met.refusals, wordOf: (event) => ENTRY_BY_STATE[stateAt(event)], isWhole: states.has("frozen"),
    note: end && lacking.length > 0 ? "Not all rounds of this batch were recorded: under load, those of every eighth are." : "",
    from, to: end ? Math.max(end.ts, met.own.at(-1)?.ts ?? 0) : events.at(-1).ts, isOver: Boolean(end) && met.isOver,
  };
}

/** The requests and answers of one transfer that the frozen `accounts` have turned away. */
function transferMeeting({ events, led, clusterAt }, accounts, clusters, from, to) {
  const requests = events.filter((event) => event.k === "tx.submit" && !event.bulk && accountsOf(event).some((id) => accounts.includes(id)));
  const refused = events.filter((event) => isRefusal(event) && event.why === "migrating" && event.ts >= from && event.ts <= to && clusters.includes(clusterAt(event)));
  const met = requests.filter((request) => request.ts >= from && refused.some(({ tx, ts }) => tx === request.tx && ts >= request.ts));
  const first = met.find(({ keep }) => keep) ?? met[0];
  if (!first) return { own: [], isOver: true };
  const all = events.slice(events.indexOf(first)).filter((event) => event.tx === first.tx && (event.k === "tx.submit" || event.k === "tx.reply"));
  const answer = all.find((event) => event.k === "tx.reply" && !isRefusal(event));
  const { repeated } = attemptsOf(all, led);
  const own = all.filter((event) => !repeated.has(event) && clusters.includes(clusterAt(event)) && event.ts <= (answer?.ts ?? Infinity));
  return { own, refusals: all.filter(isRefusal).length, isOver: Boolean(answer) || events.at(-1).ts > to + ELECTION_US };
}

function read({ state, events, clusterAt }, { read: id }) {
  const request = events.find((event) => event.k === "read.ask" && event.read === id);
  if (!request || !(request.n in state.nodes)) return null;
  const cluster = clusterAt(request);
  const reply = events.find((event) => event.k === "read.reply" && event.read === id);
  const to = reply?.ts ?? request.ts + ELECTION_US;
  const after = (start, isWanted) => start && events.find((event) => event.ts >= start.ts && event.ts <= to && clusterAt(event) === cluster && isWanted(event));
  const sent = (type, isWanted = () => true) => (event) => event.k === "msg.send" && event.m === type && isWanted(event);
  // A follower has the leader confirm its read.
  const query = after(request, sent("read.query", ({ n }) => n === request.n));
  const start = query ? after(request, ({ k, mid }) => k === "msg.recv" && mid === query.mid) : request;
  const confirm = after(start, sent("read.confirm", ({ n }) => n === (query?.to ?? request.n)));
  const index = query && after(confirm, sent("read.index", (event) => event.to === request.n));
  const isOfRound = (event) => confirm && event.round === confirm.round && [event.n, event.to].includes(confirm.n) && Math.abs(event.ts - confirm.ts) < AFTERMATH_US;
  const own = events.filter((event) => event.read === id || isOfRound(event) || (event.mid && [query?.mid, index?.mid].includes(event.mid)));
  const accounts = request.accounts.slice(0, 2).map((account) => ({ id: account, cluster }));
  const note = reply?.outcome === "answered" && request.level === "linearizable" && !confirm && state.clusters[cluster].nodes.length > 1
    ? "The messages that confirmed it were not recorded." : "";
  return { clusters: [cluster], accounts, own, request, note, from: request.ts, to, isOver: events.at(-1).ts >= to };
}

function slot({ events, led, clusterAt }, { cluster, slot: number }) {
  const own = events.filter((event) => clusterAt(event) === cluster && event.s === number && event.k.startsWith("paxos."));
  if (!own.some(({ k }) => k === "paxos.accepted")) return null;
  const applied = own.find((event) => event.k === "paxos.applied" && led.has(event));
  const accounts = (applied?.accounts ?? []).slice(0, 2).map((id, index) => ({ id, cluster, balance: applied.before?.[index] }));
  return { clusters: [cluster], slots: { [cluster]: [number] }, accounts, from: own[0].ts, to: (applied ?? events.at(-1)).ts, isOver: Boolean(applied) };
}

function election(trace, { cluster, ballot }) {
  const own = trace.events.filter((event) => trace.clusterAt(event) === cluster);
  const stood = own.find((event) => event.k === "paxos.ballot" && event.n === ballot[1] && compareBallots(event.b, ballot) === 0);
  if (!stood) return null;
  const before = own.filter(({ ts }) => ts <= stood.ts && ts >= stood.ts - ELECTION_US);
  const cause = before.findLast((event) => event.k in FAULTS && event.n === stood.silent)
    ?? before.findLast((event) => event.k === "timer.fire" && event.n === stood.n) ?? stood;
  return { ...untilNewView(trace, cluster, stood.ts), from: cause.ts };
}

function untilNewView({ state, events, led, clusterAt }, cluster, from) {
  const { nodes } = state.clusters[cluster];
  const own = events.filter((event) => clusterAt(event) === cluster && event.ts >= from);
  const end = own.find((event) => event.k === "paxos.applied" && event.has?.includes("new view") && led.has(event));
  if (end) return { clusters: [cluster], from, to: end.ts, isOver: true };
  const won = own.find(({ k, n, leader }) => k === "paxos.leader" && leader === n);
  const limit = (won?.ts ?? from) + Math.max(ELECTION_US, ...nodes.map((id) => 4_000 * (state.nodes[id].timeout_ms ?? 0)));
  if (events.at(-1).ts <= limit) return { clusters: [cluster], from, to: limit, isOver: false };
  if (won) return { clusters: [cluster], from, to: limit, isOver: true, note: "The end of the NEW-VIEW round was not recorded." };
  // Without a majority the same attempt repeats for ever. The first one says it all.
  const again = own.filter(({ k }) => k === "timer.fire")[1];
  const world = worldOf(state);
  for (const event of events) advance(world, event);
  const mayGoOn = 2 * nodes.filter((id) => world.nodes[id].up === "up").length > nodes.length;
  return { clusters: [cluster], from, to: again ? again.ts - 1 : limit, isOver: true, mayGoOn, note: mayGoOn ? "No winner of the election is in the trace so far." : "" };
}

function faultOrReturn(trace, { node, since }) {
  const { state, events, led } = trace;
  const own = events.filter((event) => event.n === node && event.ts >= since && (event.k in FAULTS || RETURNS.has(event.k)));
  if (own.length === 0) return null;
  const [first] = own;
  const { cluster } = state.nodes[node];
  // A death has the time at which the site noticed it. On a busy machine, the followers notice it first.
  const lastSign = events.findLast((event) => reporterOf(event) === node && event.ts < first.ts && event.k !== "status")?.ts ?? 0;
  const missed = first.k === "node.down" && events.find(({ k, silent, ts }) => k === "timer.fire" && silent === node && ts > lastSign && ts < first.ts);
  if (missed) {
    const story = untilNewView(trace, cluster, missed.ts);
    return { ...story, to: Math.max(story.to, first.ts) };
  }
  // A leader that has just stepped down is still the one whose silence starts the election.
  if (first.k in FAULTS && (led.has(first) || state.clusters[cluster].leader === node)) return untilNewView(trace, cluster, first.ts);
  const back = own.find(({ k }) => RETURNS.has(k));
  if (!back) return { clusters: [cluster], from: first.ts, to: first.ts, isOver: true };
  return { ...catchUp(trace, cluster, back, () => node), from: first.ts };
}

function heal(trace, { cluster, healed }) {
  const first = trace.events.find((event) => event.k === "link.heal" && event.ts >= healed && trace.clusterAt(event) === cluster);
  const furthestBehind = (nodes) => nodes.filter(({ up }) => up === "up").sort((a, b) => a.chosen - b.chosen)[0]?.id;
  return first ? { ...catchUp(trace, cluster, first, furthestBehind), from: first.ts } : null;
}

/** From the event `back` until a node has what the others had chosen by then. `pick` finds it among the cluster's nodes. */
function catchUp({ state, events }, cluster, back, pick) {
  const world = worldOf(state);
  for (const event of events) if (event.ts < back.ts) advance(world, event);
  const nodes = state.clusters[cluster].nodes.map((id) => world.nodes[id]);
  const node = pick(nodes) ?? nodes[0].id;
  const target = Math.max(...nodes.map(({ chosen }) => chosen));
  const { chosen } = world.nodes[node];
  const missed = [...new Set([chosen + 1, chosen + 2, target - 1, target])].filter((number) => number > chosen && number <= target);
  const end = events.find((event) => event.n === node && event.ts >= back.ts
    && (event.k === "status" ? event.watermark : event.k === "paxos.chosen" && event.s) >= target);
  const to = end?.ts ?? back.ts + ELECTION_US;
  const isOver = events.at(-1).ts >= to;
  const mayGoOn = isOver && !end && missed.length > 0;
  return { clusters: [cluster], slots: { [cluster]: missed }, returning: node, to, isOver, mayGoOn, note: mayGoOn ? `n${node} has not caught up in the trace so far.` : "" };
}
