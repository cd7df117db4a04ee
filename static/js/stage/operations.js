/** Finds transactions, batches of a migration, reads and single rounds in a trace, for subject.js. */

import { clusterOf } from "../feed/select.js";
import { ELECTION_US } from "./upheavals.js";

/** How long followers get to learn the result, and a node that returns to catch up. */
export const AFTERMATH_US = 1_000_000;
/** The log entry that leaves a batch in each state. */
const ENTRY_BY_STATE = {
  frozen: "freeze",
  reserved: "reserve",
  copied: "copy",
  flipped: "flip",
  active: "activate",
  "rolled back": "rollback",
  dropped: "drop",
};

const isAbout = (event, tx) => event.tx === tx || Boolean(event.txs?.includes(tx));
const isRefusal = (event) => event?.k === "tx.reply" && event.outcome === "refused";
export const accountsOf = (request) =>
  request.legs?.filter((_, index) => index % 2 === 0) ?? [request.from, request.to];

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
  const endOf = (attempt) =>
    attempt
      .filter(isRefusal)
      .map(({ n, why }) => `${n} ${why}`)
      .join();
  const repeated = attempts.filter(
    (attempt, index) => endOf(attempt) && attempts.findIndex((other) => endOf(other) === endOf(attempt)) < index,
  );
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
    const counts =
      k === "msg.recv"
        ? led.has(event) && !isForwarded && isFirst("got", what, n, to)
        : !isForwarded && isFirst("sent", what, n, clusterOf(to));
    if (isNews || counts) kept.add(mid || event);
  }
  return events.filter((event) => !event.m || kept.has(event.mid || event));
}

export function transaction(trace, { tx }) {
  const { state, events, led, clusterAt } = trace;
  const all = events.filter((event) => isAbout(event, tx));
  if (all.length === 0) return null;
  const { attempts, repeated } = attemptsOf(all, led);
  const slotOf = (event) => `${clusterAt(event)} ${event.s}`;
  const repeatedSlots = new Set([...repeated].filter(({ s }) => s).map(slotOf));
  const attemptOf = ({ ts }) => attempts.findLastIndex((attempt) => attempt[0]?.ts <= ts);
  const own = withoutRepeats(
    all.filter((event) => !repeated.has(event) && !(event.s && repeatedSlots.has(slotOf(event)))),
    trace,
    attemptOf,
  );
  const request = own.find(({ k }) => k === "tx.submit");
  const final = attempts.at(-1)[0] ?? own[0];
  const accounts = (request && !request.bulk ? accountsOf(request) : []).map((id) => {
    const applied = events.find(
      (event) => event.k === "paxos.applied" && event.ts >= final.ts && event.accounts?.includes(id),
    );
    return {
      id,
      cluster: applied ? clusterAt(applied) : clusterOf(state, id)?.id,
      balance: applied?.before?.[applied.accounts.indexOf(id)],
    };
  });
  const known = (ids) => [...new Set(ids)].filter((id) => id in state.clusters);
  // A cluster that has only refused the request takes no part in the commit.
  const parties = known([
    ...[final, ...own.filter(({ ts }) => ts >= final.ts)].map(clusterAt),
    ...accounts.map(({ cluster }) => cluster),
  ]);
  const clusters = known([...parties, ...own.map(clusterAt)]);
  const roles =
    parties.length > 1
      ? Object.fromEntries(parties.map((id, index) => [id, index === 0 ? "coordinator" : "participant"]))
      : {};
  const slots = Object.fromEntries(
    clusters.map((id) => [
      id,
      own.filter((event) => clusterAt(event) === id && event.s && event.k !== "tx.reply").map(({ s }) => s),
    ]),
  );
  const wordOf = ({ txs, does, value }) =>
    txs?.includes(tx) && (does?.[txs.indexOf(tx)] ?? value?.replace(/ \+.*/, ""));
  return {
    clusters,
    roles,
    slots,
    accounts,
    own,
    request,
    wordOf,
    members: all.find(({ members }) => members)?.members,
    isWhole: Boolean(request),
    refusals: all.filter(isRefusal).length,
    closing: own.findLast(({ k, m }) => k === "msg.recv" && m === "tx.ack"),
    from: own[0].ts,
    ...endOfTransaction(trace, own, attempts, clusters),
  };
}

function endOfTransaction({ events, led, clusterAt }, own, attempts, clusters) {
  const reply = own.find((event) => event.k === "tx.reply" && !isRefusal(event));
  const isSettled = (id) =>
    !own.some((event) => event.k === "tx.lock" && clusterAt(event) === id) ||
    own.some((event) => event.k === "tx.apply" && clusterAt(event) === id);
  const last = own.findLast((event) => led.has(event) || event.k === "tx.reply");
  const isQuiet = Boolean(last) && events.at(-1).ts > Math.max(last.ts, attempts.at(-1).at(-1).ts) + AFTERMATH_US;
  const lacksReply = !reply && isQuiet && own.some((event) => event.k === "tx.apply" && led.has(event));
  const isOver = (Boolean(reply) || lacksReply || (isQuiet && isRefusal(last))) && clusters.every(isSettled);
  return {
    isOver,
    to: isOver ? last.ts : events.at(-1).ts,
    note: lacksReply ? "The answer to the client was not recorded." : "",
  };
}

function batchOf({ state, events, clusterAt }, id) {
  const [source, number] = id.split(".").map(Number);
  const reports = events.filter(
    (event) => event.k.startsWith("mig.") && event.batch === number && clusterAt(event) === source,
  );
  const { to: destination, accounts = [] } =
    reports[0] ?? state.moves?.findLast(({ from, batch }) => from === source && batch === number) ?? {};
  const applied = events.filter((event) => event.batches?.[id]);
  const clusters = [source, destination ?? applied.map(clusterAt).find((cluster) => cluster !== source)];
  return { source, number, reports, applied, accounts, clusters };
}

export function move(trace, { move: id, called }) {
  const { state, events, led, clusterAt } = trace;
  const { source, number, reports, applied, accounts, clusters } = batchOf(trace, id);
  if (applied.length === 0 || !clusters.every((cluster) => cluster in state.clusters)) return null;
  const slots = Object.fromEntries(
    clusters.map((cluster) => [cluster, applied.filter((event) => clusterAt(event) === cluster).map(({ s }) => s)]),
  );
  const stateAt = (event) =>
    applied.find((other) => other.s === event.s && clusterAt(other) === clusterAt(event))?.batches[id];
  const from = Math.min(
    applied[0].ts,
    events.find((event) => event.k === "paxos.accepted" && stateAt(event))?.ts ?? Infinity,
  );
  const all = events.filter((event) => event.move === id);
  // The reservation travels with the copy, unless that needs several chunks.
  const hasChunks = applied.some((event) => event.batches[id] === "reserved");
  const messages = withoutRepeats(
    all.filter(({ m, step }) => hasChunks || (m !== "move.reserve" && step !== "reserved")),
    trace,
  );
  const closing = messages.find(
    (event) => event.k === "msg.recv" && led.has(event) && (event.m === "move.activate" || event.step === "dropped"),
  );
  const end = closing ?? reports.find(({ k }) => k === "mig.done");
  const met = transferMeeting(trace, accounts, clusters, from, end?.ts ?? Infinity);
  const states = new Set(applied.map((event) => event.batches[id]));
  return {
    clusters,
    slots,
    roles: { [source]: "source", [clusters[1]]: "destination" },
    batch: { id, number: called ?? number, accounts },
    own: [...messages, ...met.own],
    closing,
    request: met.own[0],
    refusals: met.refusals,
    wordOf: (event) => ENTRY_BY_STATE[stateAt(event)],
    isWhole: states.has("frozen"),
    note: end ? noteOnRounds(states) : "",
    from,
    to: end ? Math.max(end.ts, met.own.at(-1)?.ts ?? 0) : events.at(-1).ts,
    isOver: Boolean(end) && met.isOver,
  };
}

function noteOnRounds(states) {
  const lacking = (
    states.has("rolled back") ? ["frozen", "dropped"] : ["frozen", "copied", "flipped", "active"]
  ).filter((name) => !states.has(name));
  return lacking.length > 0 ? "Not all rounds of this batch were recorded: under load, those of every eighth are." : "";
}

/** The requests and answers of one transfer that the frozen `accounts` have turned away. */
function transferMeeting({ events, led, clusterAt }, accounts, clusters, from, to) {
  const requests = events.filter(
    (event) => event.k === "tx.submit" && !event.bulk && accountsOf(event).some((id) => accounts.includes(id)),
  );
  const refused = events.filter(
    (event) =>
      isRefusal(event) &&
      event.why === "migrating" &&
      event.ts >= from &&
      event.ts <= to &&
      clusters.includes(clusterAt(event)),
  );
  const met = requests.filter(
    (request) => request.ts >= from && refused.some(({ tx, ts }) => tx === request.tx && ts >= request.ts),
  );
  const first = met.find(({ keep }) => keep) ?? met[0];
  if (!first) return { own: [], isOver: true };
  const all = events
    .slice(events.indexOf(first))
    .filter((event) => event.tx === first.tx && (event.k === "tx.submit" || event.k === "tx.reply"));
  const answer = all.find((event) => event.k === "tx.reply" && !isRefusal(event));
  const { repeated } = attemptsOf(all, led);
  const own = all.filter(
    (event) => !repeated.has(event) && clusters.includes(clusterAt(event)) && event.ts <= (answer?.ts ?? Infinity),
  );
  return {
    own,
    refusals: all.filter(isRefusal).length,
    isOver: Boolean(answer) || events.at(-1).ts > to + ELECTION_US,
  };
}

export function read({ state, events, clusterAt }, { read: id }) {
  const request = events.find((event) => event.k === "read.ask" && event.read === id);
  if (!request || !(request.n in state.nodes)) return null;
  const cluster = clusterAt(request);
  const reply = events.find((event) => event.k === "read.reply" && event.read === id);
  const to = reply?.ts ?? request.ts + ELECTION_US;
  const after = (start, isWanted) =>
    start &&
    events.find((event) => event.ts >= start.ts && event.ts <= to && clusterAt(event) === cluster && isWanted(event));
  const sent =
    (type, isWanted = () => true) =>
    (event) =>
      event.k === "msg.send" && event.m === type && isWanted(event);
  // A follower has the leader confirm its read.
  const query = after(
    request,
    sent("read.query", ({ n }) => n === request.n),
  );
  const start = query ? after(request, ({ k, mid }) => k === "msg.recv" && mid === query.mid) : request;
  const confirm = after(
    start,
    sent("read.confirm", ({ n }) => n === (query?.to ?? request.n)),
  );
  const index =
    query &&
    after(
      confirm,
      sent("read.index", (event) => event.to === request.n),
    );
  const isOfRound = (event) =>
    confirm &&
    event.round === confirm.round &&
    [event.n, event.to].includes(confirm.n) &&
    Math.abs(event.ts - confirm.ts) < AFTERMATH_US;
  const own = events.filter(
    (event) => event.read === id || isOfRound(event) || (event.mid && [query?.mid, index?.mid].includes(event.mid)),
  );
  const accounts = request.accounts.slice(0, 2).map((account) => ({ id: account, cluster }));
  const note =
    reply?.outcome === "answered" &&
    request.level === "linearizable" &&
    !confirm &&
    state.clusters[cluster].nodes.length > 1
      ? "The messages that confirmed the leader were not recorded."
      : "";
  return { clusters: [cluster], accounts, own, request, note, from: request.ts, to, isOver: events.at(-1).ts >= to };
}

export function slot({ events, led, clusterAt }, { cluster, slot: number }) {
  const own = events.filter(
    (event) => clusterAt(event) === cluster && event.s === number && event.k.startsWith("paxos."),
  );
  if (!own.some(({ k }) => k === "paxos.accepted")) return null;
  const applied = own.find((event) => event.k === "paxos.applied" && led.has(event));
  const accounts = (applied?.accounts ?? [])
    .slice(0, 2)
    .map((id, index) => ({ id, cluster, balance: applied.before?.[index] }));
  return {
    clusters: [cluster],
    slots: { [cluster]: [number] },
    accounts,
    from: own[0].ts,
    to: (applied ?? events.at(-1)).ts,
    isOver: Boolean(applied),
  };
}
