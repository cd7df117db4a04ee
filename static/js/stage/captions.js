/** The sentence of a beat. It takes a moment of beats.js; `head` is the event that the beat is about. */

import { VERBS } from "../base/declared.js";
import { count } from "../base/format.js";
import { CAPTIONS as SHARED, MOVE_STEPS } from "../base/vocabulary.js";
import { inWords } from "../base/words.js";
import { isZero } from "../feed/fold/tx.js";
import { reachesMajority } from "../feed/select.js";
import { ballotText, filled } from "./notation.js";
import { clusterOf, list, membersOf, rangeText, sent, slotsText, they, valueWords } from "./phrases.js";
import { isSentAgain, others, resend } from "./resends.js";
import { promise, proposeView } from "./takeover.js";
import { accountsText } from "./storycards.js";
import { entryOf, messageLabel } from "./storyscene.js";

const because = (why) => (why ? `: ${inWords(why)}` : "");

/** What the slot at node `n` does for the subject. */
export const wordAt = ({ story, world }, n, slot) =>
  entryOf(story, world.nodes[n].cluster, slot, world.nodes[n].log[slot]?.value).word;
export const moveStepAt = (moment, n, slot) =>
  moment.story.batch && Object.hasOwn(MOVE_STEPS, wordAt(moment, n, slot)) && MOVE_STEPS[wordAt(moment, n, slot)];

/** Whether the subject holds a lock in the cluster of node `n`, by what has happened so far. */
function holdsLock(moment, n) {
  const { story, done } = moment;
  const here = [...story.own].filter(
    (event) => done.has(event) && event.n && clusterOf(moment, event.n) === clusterOf(moment, n),
  );
  return here.some(({ k }) => k === "tx.lock") && !here.some(({ k }) => k === "tx.apply");
}

/** Whether the coordinator has aborted the subject already. Its request for a vote may still be under way. */
export const isAborted = (moment) =>
  [...moment.story.own].some(
    (event) =>
      moment.done.has(event) &&
      event.k === "tx.apply" &&
      event.outcome === "aborted" &&
      clusterOf(moment, event.n) === moment.story.clusters[0],
  );

function proposeLock(moment) {
  const { head, story } = moment;
  const asked = sent(moment, "tx.prepare");
  const record = story.members ? `one prepare record of ${story.members} transfers, A's convoy,` : "A's prepare record";
  const proposes = `n${head.n} proposes ${record} for slot ${head.s}`;
  if (asked.length > 0) return `${proposes}, and asks ${others(moment, asked)} to vote.`;
  if (clusterOf(moment, head.n) === story.clusters[0]) return `${proposes}.`;
  if (isAborted(moment)) return `The request for a vote left before A aborted, and arrives first: ${proposes}.`;
  const cluster = clusterOf(moment, head.n);
  const isTaken = ({ k, n, why }) => k === "tx.vote" && why === "moved" && clusterOf(moment, n) === cluster;
  if ([...story.own].some((event) => isTaken(event) && !moment.done.has(event)))
    return `Cluster ${cluster}'s log decides its vote: ${proposes}.`;
  return filled(SHARED.round_before_vote, { cluster, proposes });
}

function proposeDecision(moment, word) {
  const { head, story } = moment;
  const fields = { cluster: clusterOf(moment, head.n), proposes: `n${head.n} proposes “${word}” for slot ${head.s}` };
  if (fields.cluster !== story.clusters[0]) return filled(SHARED.logs_decision, fields);
  return word === "commit" ? filled(SHARED.all_ready, fields) : `${whyAbort(moment)} ${fields.proposes}.`;
}

/** The first part of the sentence in which a coordinator proposes to abort. */
function whyAbort(moment) {
  const { head, story, done } = moment;
  const own = [...story.own];
  const no = own.findLast((event) => event.k === "tx.vote" && !event.yes && done.has(event));
  const why = own.find(({ k, n, s }) => k === "tx.apply" && n === head.n && s === head.s)?.why;
  if (why !== "participant_unavailable")
    return no ? `Cluster ${clusterOf(moment, no.n)} has voted no, so` : "Without a yes from everyone,";
  const hasVoted = (id) =>
    own.some(
      (event) =>
        event.k === "msg.recv" && event.m === "tx.vote" && done.has(event) && clusterOf(moment, event.n) === id,
    );
  const silent = story.clusters.filter((id) => story.roles[id] === "participant" && !hasVoted(id));
  const vote = silent.length > 0 ? `the vote of cluster${silent.length > 1 ? "s" : ""} ${list(silent)}` : "a vote";
  return `Timeout: after ${count(Math.round((head.ts - story.from) / 1_000))} ms, ${vote} is still missing. So`;
}

function valueText({ head, story }, word) {
  const entries = Object.values(head.holds ?? {}).reduce((a, b) => a + b, 0);
  const isOwn = Boolean(story.subject.tx && word);
  if (entries > 0 && word !== head.value)
    return isOwn ? `A, one of ${count(entries)} entries,` : `${count(entries)} entries`;
  if (isOwn) return "A";
  return valueWords(head.value);
}

function propose(moment) {
  const { head, events, story } = moment;
  const slots = events.filter(({ k, n }) => k === "paxos.accepted" && n === head.n);
  const view = slots.findLastIndex(({ value }) => value === "NEW-VIEW");
  if (view >= 0) return proposeView(moment, slots.slice(0, view), slots[view], holdsLock(moment, head.n));
  const word = story.subject.tx || story.batch ? wordAt(moment, head.n, head.s) : "";
  const step = moveStepAt(moment, head.n, head.s);
  if (step) return filled(step.proposal, { node: head.n, slot: head.s });
  if (word === "prepare" || sent(moment, "tx.prepare").length > 0) return proposeLock(moment);
  if (word === "commit" || word === "abort") return proposeDecision(moment, word);
  return `n${head.n} puts ${valueText(moment, word)} into slot ${head.s}${sent(moment, "accept").length > 0 ? " and sends Accept to the others" : ""}.`;
}

function chosen(moment) {
  const { head, events, world, story, done } = moment;
  const watermark = events.findLast(({ k, n }) => k === "paxos.chosen" && n === head.n).s;
  const slot = story.slots[clusterOf(moment, head.n)].findLast((number) => number <= watermark);
  const votes = world.nodes[head.n].votes[slot]?.length ?? 0;
  const { length } = membersOf(moment, head.n);
  if (2 * votes <= length) return `n${head.n} learns that slot ${slot} is chosen. Not all of its votes were recorded.`;
  const before =
    [...story.shown].findLast(
      (event) => event.k === "paxos.chosen" && event.n === head.n && done.has(event) && !events.includes(event),
    )?.s ?? 0;
  const slots = story.slots[clusterOf(moment, head.n)].filter(
    (number) => number === slot || (number > before && number < slot && world.nodes[head.n].votes[number]),
  );
  const areChosen = `${slotsText(slots)} ${slots.length > 1 ? "are" : "is"} chosen`;
  if (length === 1) return `n${head.n} alone is a majority: ${areChosen}.`;
  return `n${head.n} has heard of ${votes} of ${length} acceptances, a majority. Now it knows that ${areChosen}.`;
}

function appliedBulk({ story }, cluster, lock, result) {
  if (lock) return `Cluster ${cluster} locks its accounts of the bulk, and notes what an abort must undo.`;
  if (result.outcome !== "committed") return `In cluster ${cluster}, the bulk aborts as a whole${because(result.why)}.`;
  if (!("bulk" in result)) return `Cluster ${cluster} keeps the credits, and unlocks its accounts.`;
  return `${count(result.bulk)} of the ${count(story.request.bulk)} transfers commit. Each has a status of its own.`;
}

function appliedZero(cluster, lock, result) {
  if (lock) return `Cluster ${cluster} is prepared. A pays 0, so it locks nothing.`;
  return result.outcome === "committed"
    ? `Committed in cluster ${cluster}. A pays 0, so no account changes.`
    : `Aborted in cluster ${cluster}${because(result.why)}.`;
}

function appliedLock(cluster, account, lock, { members, request }) {
  if (account?.balance === undefined || account.was === undefined || account.isShared)
    return `Cluster ${cluster} locks account ${list(lock.accounts ?? [])} and keeps an undo record.`;
  const { id, balance, was } = account;
  const change = Math.abs(Number(BigInt(balance) - BigInt(was))); // a large balance is a BigInt already
  const share = members && change > request?.amt ? " for several transfers" : "";
  return `Cluster ${cluster} locks account ${id}, ${balance < was ? "debits" : "credits"} it${share}, and keeps the change, ${balance < was ? "−" : "+"}${count(change)}, in an undo record.`;
}

function appliedDecision(cluster, { id, balance, locked, isShared }, { outcome }) {
  if (balance === undefined)
    return outcome === "committed"
      ? `Committed in cluster ${cluster}: the change stays, and account ${id} is unlocked.`
      : `Aborted in cluster ${cluster}: the change in the undo record is taken back, and account ${id} is unlocked.`;
  if (outcome === "committed" && (locked || isShared))
    return `Committed in cluster ${cluster}: A releases account ${id}${locked ? ", and the next transfer locks it at once" : ""}.`;
  if (outcome === "committed")
    return `Committed in cluster ${cluster}: account ${id} keeps ${count(balance)} and is unlocked.`;
  return `Aborted in cluster ${cluster}: the change in the undo record is taken back. Account ${id} has ${count(balance)}, and is unlocked.`;
}

function appliedPlainly(moment, accounts, result) {
  const { head, events } = moment;
  if (result?.outcome === "aborted")
    return `n${head.n} applies slot ${head.s}, and the transfer aborts${because(result.why)}.`;
  if (events.some(({ k, has }) => k === "paxos.applied" && has?.includes("new view"))) {
    const resumes = holdsLock(moment, head.n) ? " It finds A undecided in its log, and takes it up." : "";
    return `NEW-VIEW is applied: n${head.n} now serves requests.${resumes}`;
  }
  if (head.isImplied) return `n${head.n} applies slot ${head.s}, and the transfer commits.`;
  const changed = accounts.filter(({ slot, balance, was }) => slot === head.s && balance !== was);
  return `n${head.n} applies slot ${head.s}${changed.length > 0 ? `: ${list(changed.map(({ id, balance }) => `account ${id} has ${count(balance)}`))}` : ""}.`;
}

function applied(moment) {
  const { head, events, story, world } = moment;
  const { cluster, accounts: known } = world.nodes[head.n];
  const accounts = story.accounts
    .filter((account) => account.cluster === cluster && account.id in known)
    .map(({ id }) => ({ id, ...known[id] }));
  const step = events
    .map(({ k, n, s }) => k === "paxos.applied" && n === head.n && moveStepAt(moment, n, s))
    .findLast(Boolean);
  if (step) return filled(step.result, { cluster, accounts: accountsText(story.batch) });
  const [lock, result] = ["tx.lock", "tx.apply"].map((kind) => events.find(({ k, n }) => k === kind && n === head.n));
  if (story.request?.bulk && (lock || result)) return appliedBulk(moment, cluster, lock, result);
  if (isZero(story.subject.tx) && (lock || result)) return appliedZero(cluster, lock, result);
  if (lock) return appliedLock(cluster, accounts[0], lock, story);
  const wasLocked = [...story.shown].some(
    ({ k, n, ts }) => k === "tx.lock" && clusterOf(moment, n) === cluster && ts <= head.ts,
  );
  return result && wasLocked && accounts[0]
    ? appliedDecision(cluster, accounts[0], result)
    : appliedPlainly(moment, accounts, result);
}

function vote(moment) {
  const { n, yes, why } = moment.head;
  const votes = `Cluster ${clusterOf(moment, n)} votes ${yes ? "yes" : "no"}`;
  if (why === "lock_conflict") return `An older transfer has the lock, so A gives way. ${votes}.`;
  if (!yes) return `${votes}${because(why)}.`;
  return isAborted(moment)
    ? `${votes}, but too late: this vote and the abort cross on their way.`
    : filled(SHARED.votes_yes, { cluster: clusterOf(moment, n) });
}

function fault(moment) {
  const { head, story } = moment;
  const members = membersOf(moment, head.n);
  const alive = members.filter(({ up }) => up === "up").length;
  const verb = VERBS[head.k];
  if (2 * alive <= members.length)
    return `n${head.n} ${verb}. ${alive} of ${members.length} is no majority: cluster ${clusterOf(moment, head.n)} can decide nothing.`;
  if (story.led.has(head)) return `The leader, n${head.n}, ${verb}. Nobody tells the others.`;
  return `n${head.n} ${verb}. ${alive} of ${members.length} are still a majority, so the cluster carries on.`;
}

/** Said in the beat whose answers make a majority, or do with the leader's own disk, if no node knows that yet. */
function choiceText(moment) {
  const { acceptances, nodes } = moment.world;
  const { cluster } = moment;
  const answers = sent(moment, "accepted").filter(
    ({ n, s }) => clusterOf(moment, n) === cluster && membersOf(moment, n).every((node) => node.chosen < s),
  );
  const areChosen = (sends) =>
    `${slotsText(sends.map(({ s }) => s))} ${new Set(sends.map(({ s }) => s)).size > 1 ? "are" : "is"} chosen`;
  const deciding = answers.filter((send) => acceptances.choiceOf(cluster, send.s)?.event === send);
  if (deciding.length > 0) return ` A majority: ${areChosen(deciding)}, but n${deciding[0].b[1]} does not know yet.`;
  const near = answers.filter(
    ({ s, b }) =>
      nodes[b[1]].up === "up" && !acceptances.choiceOf(cluster, s) && acceptances.awaitsLeader(cluster, s, b),
  );
  return near.length > 0 ? ` Once n${near[0].b[1]} has it on disk too, ${areChosen(near)}.` : "";
}

function request(moment) {
  const { head, story, done } = moment;
  if (head.read) return `A client asks n${head.n} for the balance of ${accountsText(head)}. A read takes no slot.`;
  if (head === story.request && head.bulk)
    return `A bulk of ${count(head.bulk)} transfers reaches n${head.n}. They share one slot.`;
  if (head === story.request)
    return story.batch
      ? `Meanwhile, a transfer that needs the batch reaches n${head.n}.`
      : `The transfer reaches n${head.n}, the leader of the payer's cluster.`;
  const before = [...story.own].findLast(
    (event) => done.has(event) && event !== head && (event.k === "tx.reply" || event.k === "tx.submit"),
  );
  if (holdsLock(moment, head.n))
    return `The client asks n${head.n} again. That starts nothing: A is in the log, and goes on from there.`;
  return `The client ${before?.outcome === "refused" ? "sends" : "has no answer, and sends"} the same ${head.bulk ? "bulk" : "transfer"} again, to n${head.n}.`;
}

/** A node measures only the attempt that it answers. */
function afterText({ head, story }) {
  const isRepeated = [...story.own].some(
    (event) => event.k === "tx.submit" && event !== story.request && event.ts <= head.ts,
  );
  const ms = isRepeated ? (head.ts - story.request.ts) / 1_000 : head.ms;
  return ms ? ` after ${ms < 100 ? ms.toFixed(1) : count(ms)} ms` : "";
}

function readReply(moment) {
  const { head, story, world } = moment;
  const confirmed =
    [...story.own].some(({ m, to }) => m === "read.ack" && to === head.n) && world.nodes[head.n].confirms?.by.length;
  const reason = confirmed > 1 ? `${confirmed} of ${membersOf(moment, head.n).length} confirm the leader, so ` : "";
  return `${reason}n${head.n} answers from its own state${afterText(moment)}: ${list((head.balances ?? []).map(count))}.`;
}

/** Whether a refusal leaves the subject open: the client has only asked for its outcome, or it is in a log already. */
export function isLeftOpen({ head, story, done }) {
  const earlier = [...story.own].filter((event) => done.has(event) && event.ts <= head.ts);
  const last = earlier.findLast(({ k }) => ["paxos.accepted", "tx.lock", "tx.apply"].includes(k));
  const isCancelled = ["migrating", "wrong_owner"].includes(head.why) || last?.outcome === "aborted";
  return !head.read && (head.why === "in_doubt" || (Boolean(last) && !isCancelled));
}

function refusal(moment) {
  const { head, story } = moment;
  const what = head.read ? "read" : story.request?.bulk ? "bulk" : "transfer";
  if (!isLeftOpen(moment)) return `n${head.n} turns the ${what} away${because(head.why)}. Nothing has changed.`;
  return head.why === "in_doubt"
    ? `The client asks for the outcome. n${head.n} has none yet: the ${what} may still commit or abort.`
    : `n${head.n} cannot tell the outcome${because(head.why)}. The ${what} may still commit.`;
}

function reply(moment) {
  const { head, story } = moment;
  const isBulk = story.request?.bulk;
  if (head.outcome === "refused") return refusal(moment);
  if (head.read) return readReply(moment);
  const outcome =
    isBulk && head.outcome === "committed"
      ? "a status for each transfer"
      : `${head.outcome}${because(head.why).replace(":", ",")}`;
  if (story.batch)
    return `After ${count(story.refusals)} refusal${story.refusals > 1 ? "s" : ""} the transfer runs, once: ${outcome}.`;
  const asked = [...story.own].findLast(({ k, n, ts }) => k === "tx.submit" && n === head.n && ts <= head.ts);
  const isStored = [...story.own].some(({ k, n, ts }) => k === "tx.apply" && n === head.n && ts < asked?.ts);
  return isStored
    ? `n${head.n} runs nothing twice. It answers with the outcome in its log: ${outcome}.`
    : `The client has its answer: ${outcome}.`;
}

function heal({ head, story, world }) {
  const links = new Set([...story.shown].filter(({ k }) => k === "link.heal").map(({ a, b }) => [a, b].sort().join()));
  const what = links.size > 1 ? "The links work again" : `The link between n${head.a} and n${head.b} works again`;
  const node = world.nodes[story.returning];
  const missed = node && Math.max(...membersOf({ world }, node.id).map(({ chosen }) => chosen)) - node.chosen;
  return `${what}.${missed > 0 ? ` Meanwhile, n${node.id} has missed ${count(missed)} slot${missed > 1 ? "s" : ""}.` : ""}`;
}

function tell(moment) {
  const { head, flying } = moment;
  // The picture may not have turned to the other cluster yet, although the request has arrived there.
  const isAsking = flying.some(({ send, fate }) => send.m === "tx.prepare" && send.n === head.n && fate?.ts > head.ts);
  const sends = `n${head.n} sends the decision to ${others(moment, sent(moment, "tx.decision"))}${isSentAgain(moment) ? " again" : ""}.`;
  return isAsking ? `${sends} Its request for a vote has not even arrived yet.` : sends;
}

function timeout(moment) {
  const { head, world } = moment;
  const node = world.nodes[head.n];
  if (!reachesMajority(world, node)) return `n${head.n} finds no majority, so it cannot be elected. It keeps trying.`;
  const when = node.triesAgain ? " again" : head.since_ms && ` after ${count(head.since_ms)} ms`;
  const asks = sent(moment, "prevote").length > 0 ? " It first asks whether the others would vote for it." : "";
  return `n${head.n}'s timer runs out${when || ""}.${asks}`;
}

function cut({ head, world }) {
  const ends = [head.a, head.b].map((id) => world.nodes[id]);
  const leader = ends.find((node) => node?.role === "leader" && node.up === "up" && !reachesMajority(world, node));
  if (leader) return `The leader, n${leader.id}, is cut off from the majority. Nobody tells the others.`;
  return `The link from n${head.a} to n${head.b} is ${head.what ?? "cut"}.`;
}

export const tellsWhatIsChosen = ({ k, m }) => k === "msg.send" && (m === "commit" || m === "heartbeat");

const CAPTIONS = {
  request,
  query: ({ head }) => filled(SHARED.asks_index, { node: head.n }),
  confirm: ({ head }) => filled(SHARED.asks_confirmation, { node: head.n }),
  confirmed: ({ heads }) => `${they(heads, "know")} of no higher ballot.`,
  index: ({ head }) => `A majority has confirmed n${head.n}. It names the slot up to which the log was chosen.`,
  propose,
  accept: (moment) =>
    `${they(moment.heads, "write")} ${slotsText(moment.events.filter(({ k }) => k === "paxos.accepted").map(({ s }) => s))} to disk${
      sent(moment, "accepted").length > 0
        ? ` and answer${new Set(moment.heads.map(({ n }) => n)).size > 1 ? "" : "s"} Accepted`
        : ""
    }.`,
  chosen,
  applied,
  vote,
  tell,
  reply,
  learn: ({ heads }) =>
    `${they(heads, "learn")} what is chosen. ${new Set(heads.map(({ n }) => n)).size > 1 ? "Their copies follow" : "Its copy follows"} the leader's.`,
  fault,
  silence: ({ head }) =>
    `Silence. No heartbeat comes from n${head.silent}, and each follower's election timer runs down.`,
  timeout,
  prevote: ({ heads, head, world }) => {
    const willing = heads.filter(({ granted }) => granted);
    if (willing.length === 0 && world.nodes[head.n].promises.length > 0)
      return `n${head.n} refuses: it has a ballot of its own.`;
    return willing.length > 0
      ? `${they(willing, "hear")} from no leader either, and would vote for it.`
      : `${they(heads, "refuse")}: it is too early to give up on the leader.`;
  },
  stand: (moment) => {
    const { n, b, m } = moment.head;
    if (m) return `n${n} has ballot ${ballotText(b)} on its disk, and sends Prepare.`;
    return `n${n} takes the higher ballot ${ballotText(b)}${sent(moment, "prepare").length > 0 ? " and sends Prepare" : ". Prepare must wait until that is on its disk"}.`;
  },
  promise,
  elected: (moment) => {
    const { n, quorum, b } = moment.head;
    return `${quorum ? `${quorum.length} of ${membersOf(moment, n).length} promised, a majority: ` : ""}n${n} leads with ballot ${ballotText(b)}.`;
  },
  newview: ({ head }) =>
    `n${head.n} announces that it leads${head.first <= head.last ? `: it will settle ${rangeText(head)} first` : ""}.`,
  follow: ({ heads, head }) =>
    head.leader === 0 ? `n${head.n} no longer leads.` : `${they(heads, "follow")} n${head.leader ?? head.b[1]}.`,
  rejoin: ({ head }) =>
    head.leader
      ? `n${head.n} hears from n${head.leader}, the leader of ballot ${ballotText(head.b)}, and follows it.`
      : `n${head.n} sees a higher ballot and stops leading.`,
  "step down": ({ head }) =>
    `n${head.n} ${head.name === "disk_stalled" ? "cannot write to its disk" : "hears from no majority"}, and steps down.`,
  nack: ({ head }) => `n${head.n} refuses: it has promised ballot ${ballotText(head.b)}.`,
  return: (moment) => {
    const { n } = moment.head;
    const missed = Math.max(...membersOf(moment, n).map((node) => node.chosen)) - moment.world.nodes[n].chosen;
    return `n${n} is back${missed > 0 ? `. The others have chosen ${count(missed)} slot${missed > 1 ? "s" : ""} without it` : ", and has missed nothing"}.`;
  },
  catchup: ({ head }) => {
    if (head.checkpoint)
      return `n${head.n} no longer has those values: its log is truncated up to slot ${head.checkpoint}.`;
    return "w" in head
      ? `n${head.n} sends the chosen values of ${rangeText(head)}.`
      : `n${head.n} asks n${head.to} for what it has missed: ${rangeText(head)}.`;
  },
  snapshot: ({ head }) =>
    head.done
      ? `n${head.n} sends a snapshot${head.chunk > 0 ? ` in ${count(head.chunk + 1)} chunks` : ""}: every account as slot ${head.w} left it.`
      : `n${head.n} asks n${head.to} for a snapshot of its state instead.`,
  "caught up": ({ head, world }) => {
    const { chosen: slot, snapshot } = world.nodes[head.n];
    return snapshot?.last <= slot
      ? `n${head.n} has installed the snapshot in place of ${rangeText(snapshot)}${slot > snapshot.last ? `, and its log is chosen up to slot ${slot}` : ""}.`
      : `n${head.n} fills its log: it is chosen up to slot ${slot}.`;
  },
  "link.cut": cut,
  "link.heal": heal,
  resend,
  send: (moment) => {
    const { head } = moment;
    if (head.k === "msg.drop") return `${messageLabel(head, moment)} from n${head.n} does not reach n${head.to}.`;
    if (head.k !== "msg.send")
      return `At n${head.n}, the transfer is ${head.outcome ?? "prepared"}${because(head.why)}.`;
    if (head.m === "accepted")
      return isSentAgain(moment)
        ? `${they(moment.heads, "answer")} a repeated Accept for slot ${head.s} with Accepted again.`
        : `${they(moment.heads, "send")} Accepted to n${head.to}.`;
    if (!tellsWhatIsChosen(head)) return resend(moment);
    const told = moment.events.filter((event) => event.n === head.n && tellsWhatIsChosen(event));
    return `n${head.n} tells ${list(told.map(({ to }) => `n${to}`))} that its log is chosen up to slot ${head.w}.`;
  },
  receive: (moment) =>
    moment.events.includes(moment.story.closing)
      ? `The acknowledgement arrives. ${moment.story.batch ? "The migration of this batch" : "Two-phase commit"} is over.`
      : `n${moment.head.to} receives ${messageLabel(moment.head, moment)} from n${moment.head.n}.`,
};

export function captionOf(moment) {
  const lost = moment.events.filter(
    ({ k, to }) => k === "msg.drop" && moment.world.nodes[to]?.up === "up" && moment.head.k !== k,
  );
  return `${CAPTIONS[moment.kind](moment)}${choiceText(moment)}${lost.length > 0 ? ` The message to ${list(lost.map(({ to }) => `n${to}`))} is lost.` : ""}`;
}
