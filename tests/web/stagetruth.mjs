/**
 * Run by tests/trace/test_stage.py on a folder of simulated runs. It plays subjects of every kind from each, and
 * compares every beat with what the simulator held. A beat is a cut, not an instant, so each node is compared at its own
 * last event. If that is in the middle of a step, the node may be as before or as after the step.
 */

import { readFileSync, readdirSync } from "node:fs";

import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { followWordOf, parseFollowWord } from "../../static/js/stage/address.js";
import { beatsOf } from "../../static/js/stage/beats.js";
import { layOut } from "../../static/js/stage/layout.js";
import { marksOf } from "../../static/js/stage/drawing.js";

const SUBJECTS_PER_KIND = 2;
const TYPES = {
  Accept: "accept",
  Accepted: "accepted",
  Commit: "commit",
  Heartbeat: "heartbeat",
  PreVote: "prevote",
  PreVoteReply: "prevote",
  Prepare: "prepare",
  Promise: "promise",
  NewViewNotice: "newview",
  Nack: "nack",
  Fetch: "catchup",
  Chosen: "catchup",
  StateRequest: "snapshot",
  StateChunk: "snapshot",
  TxPrepare: "tx.prepare",
  TxVote: "tx.vote",
  TxDecision: "tx.decision",
  TxAck: "tx.ack",
  TxResolve: "resolve",
  TxPending: "resolve",
  TxWaits: "resolve",
  TxReserve: "resolve",
  MoveReserve: "move.reserve",
  MoveInstall: "move.install",
  MoveReply: "move.reply",
  MoveFlip: "move.flip",
  MoveActivate: "move.activate",
  MoveRollback: "move.rollback",
  MoveResolve: "move.resolve",
};
/** The values of Phase at a batch's source, and of Step at its destination. */
const PHASES = ["", "frozen", "flipped", "rolled back"];
const STEPS = ["", "reserved", "copied", "active", "dropped"];
const report = {
  wrong: [],
  unknown: 0,
  convoys: 0,
  kinds: {},
  batchStates: {},
  compared: {
    leader: 0,
    ballot: 0,
    cell: 0,
    message: 0,
    balance: 0,
    lock: 0,
    batch: 0,
    "chosen unknown to all": 0,
    open: 0,
  },
};

function subjectsOf(events, state) {
  const kinds = [
    ({ k }) => k === "tx.reply",
    ({ k }) => k === "tx.vote",
    ({ k }) => k === "paxos.applied",
    ({ k, n, leader }) => k === "paxos.leader" && n === leader,
    ({ k }) => k === "node.down" || k === "node.fail",
    ({ k, ts }) => (k === "node.up" || k === "node.recover") && ts > events[0].ts,
    ({ k }) => k === "mig.start",
    ({ k }) => k === "mig.abort",
    ({ k, bulk }) => k === "tx.submit" && bulk,
    ({ convoy }) => convoy,
  ];
  return kinds
    .flatMap((isOfKind) => {
      const all = events.filter(isOfKind);
      return [
        ...new Set(
          Array.from(
            { length: SUBJECTS_PER_KIND },
            (_, index) => all[Math.floor(((index + 0.5) * all.length) / SUBJECTS_PER_KIND)],
          ),
        ),
      ];
    })
    .filter(Boolean)
    .map((event) => followWordOf(event, state))
    .filter(Boolean);
}

/** The states that a node can be in when its last event is `q`. */
function statesAt(states, q) {
  const last = states.findLastIndex(({ before }) => before < q);
  return states.slice(Math.max(0, states[last]?.after > q ? last - 1 : last), last + 1);
}

function compareNodes({ scene, cut }, subject, truth, check) {
  for (const cluster of scene.clusters.filter(({ id }) => scene.open.includes(id))) {
    for (const node of cluster.nodes.filter(({ id, state }) => state === "up" && cut[id])) {
      // The announcement of a view is shown before the proposals of its step, but is recorded after them.
      const last = truth.events[cut[node.id] - 1];
      const isAnnouncing = last.k === "msg.send" && last.m === "newview";
      const states = statesAt(truth.states[node.id], isAnnouncing ? last.cause : cut[node.id]);
      const same = (what, shown, of) =>
        check(
          what,
          states.some((state) => `${of(state)}` === `${shown}`),
          `n${node.id} shows ${shown}, has ${states.map(of)}`,
        );
      if (states.length === 0) continue;
      // One step can raise the ballot twice, or elect a node and depose it. The states are from between steps.
      const isBetweenBallots =
        states.length > 1 && truth.events.slice(cut[node.id], states[1].after).some(({ k }) => k === "paxos.ballot");
      if (!isBetweenBallots || node.role !== "leader") same("leader", node.role === "leader", ({ leads }) => leads);
      if (!isBetweenBallots) same("ballot", node.ballot, ({ ballot }) => ballot);
      for (const slot of cluster.slots) {
        const cell = node.cells[slot];
        if (cell?.state === "unknown") {
          report.unknown += 1;
          continue;
        }
        const stateOf = ({ chosen, log }) => (slot <= chosen ? "chosen" : slot in log ? "accepted" : "empty");
        // Under load the other slots are a sample: they may be shown late, but never early.
        const ranks = ["empty", "accepted", "chosen"];
        if (cluster.own?.includes(slot))
          same("cell", `${slot} ${cell?.state ?? "empty"}`, (state) => `${slot} ${stateOf(state)}`);
        else if (cell)
          check(
            "cell",
            states.some((state) => ranks.indexOf(stateOf(state)) >= ranks.indexOf(cell.state)),
            `n${node.id} shows slot ${slot} early`,
          );
        if (cell?.ballot && cluster.own?.includes(slot))
          same("cell", `${slot} ${cell.ballot}`, ({ ballots }) => `${slot} ${ballots[slot]}`);
        if (cell?.value && slot in states.at(-1).log)
          same("cell", `${slot} ${cell.value}`, ({ log }) => `${slot} ${log[slot]}`);
      }
      // A card shows what the last recorded transaction left. A migration or a snapshot since then is not one.
      const isCurrent = ({ slot }) => {
        const since = truth.applied.filter(({ n, s, q }) => n === node.id && s > slot && q <= cut[n]);
        const isBetweenSlots =
          truth.applied.some(({ n, q, ts }) => n === node.id && q > cut[n] && ts === last.ts) &&
          states[0].chosen < slot;
        return (
          !isBetweenSlots && since.length >= states[0].chosen - slot && !since.some(({ has }) => has.includes("move"))
        );
      };
      const cards = cluster.accounts.filter(({ at }) => at === node.id);
      for (const card of subject.move ? cards : []) compareBatch(card, subject.move, states, truth, check);
      for (const account of subject.move ? [] : cards.filter(isCurrent)) {
        same("balance", account.balance, ({ balances }) => balances[account.id]);
        same("lock", account.locked, ({ locks }) => locks.includes(account.id));
      }
    }
  }
}

/** A slot is chosen by the latest event of the cut if it is marked so, and not yet by the earliest if it reads "open". */
function compareChoices({ scene, cut }, truth, check) {
  for (const { id, own = [], nodes, chosen, unsure } of scene.clusters.filter((cluster) =>
    scene.open.includes(cluster.id),
  )) {
    const places = nodes.map((node) => cut[node.id] ?? 0);
    for (const slot of own) {
      const since = truth.chosen[`${id} ${slot}`] ?? Infinity;
      if (nodes.some(({ cells }) => cells[slot]?.state === "chosen")) continue;
      if (chosen[slot]) check("chosen unknown to all", since <= Math.max(...places), `slot ${slot} is marked early`);
      else if (!unsure.includes(slot) && nodes.some(({ cells }) => cells[slot]))
        check("open", since >= Math.min(...places), `slot ${slot} reads open`);
    }
  }
}

/** A node that has forgotten a batch has finished it. Until then, its card says whether the node has the accounts, and may change them. */
function compareBatch({ at, state: shown, isAbsent, locked }, id, states, truth, check) {
  const { accounts = [] } =
    truth.events.find(({ k, cl, batch }) => k.startsWith("mig.") && `${cl}.${batch}` === id) ?? {};
  const isRight = ({ phases, steps, balances, frozen }) => {
    const held = PHASES[phases[id]] ?? STEPS[steps[id]];
    if (!["frozen", "reserved", "copied"].includes(shown)) return (held ?? shown) === shown;
    return (
      held === shown &&
      (shown !== "frozen"
        ? isAbsent
        : locked && !isAbsent && accounts.every((account) => account in balances && frozen.includes(account)))
    );
  };
  report.batchStates[shown] = (report.batchStates[shown] ?? 0) + 1;
  check(
    "batch",
    states.some(isRight),
    `n${at} shows ${shown}, has ${states.map(({ phases, steps }) => PHASES[phases[id]] ?? STEPS[steps[id]])}`,
  );
}

/** `start` is the last event before the beats. A node that has been down since then has no later one. */
function compareMessages({ scene, cut }, finalCut, start, truth, check) {
  const isSent = (message, at) => message.before < (at[message.from] ?? start);
  const hasArrived = (message, at) => message.arrived < at[message.to];
  for (const pill of scene.messages.filter(({ look, lost }) => look !== "client" && !lost)) {
    const q = Number(pill.id.slice(1));
    const message = truth.bySequence.get(q);
    const isTrue = message?.from === pill.from && message.to === pill.to && TYPES[message.type] === pill.type;
    check(
      "message",
      isTrue && isSent(message, cut) && !(message.arrived + 1 < cut[message.to] && message.isRecorded),
      `${pill.label} n${pill.from}>n${pill.to} is not on its way`,
    );
  }
  for (const message of truth.messages.filter(
    ({ type, isRecorded }) => isRecorded && (type === "Accept" || type === "Accepted"),
  )) {
    if (
      !scene.clusters.some(
        ({ own, nodes }) => own?.includes(message.slot) && nodes.some(({ id }) => id === message.from),
      )
    )
      continue;
    check(
      "message",
      isSent(message, cut) || !hasArrived(message, cut),
      `${message.type} ${message.slot} arrives before it is sent`,
    );
    if (
      !isSent(message, cut) ||
      hasArrived(message, cut) ||
      message.arrived === cut[message.to] ||
      !hasArrived(message, finalCut) ||
      !message.isShown
    )
      continue;
    const isDrawn = scene.messages.some(
      ({ from, to, type }) => from === message.from && to === message.to && type === TYPES[message.type],
    );
    check(
      "message",
      isDrawn,
      `${message.type} ${message.slot} n${message.from}>n${message.to} is on its way, but not drawn`,
    );
  }
}

function compareRun(name, truth, header, events) {
  for (const states of Object.values(truth.states))
    states.forEach((state, index) => {
      states[index] = { ...states[index - 1], ...state };
    });
  truth.events = events;
  truth.applied = events.filter(({ k }) => k === "paxos.applied");
  truth.bySequence = new Map(
    truth.messages.flatMap((message) => events.slice(message.before, message.after).map(({ q }) => [q, message])),
  );
  const receipts = new Map(events.filter(({ k }) => k === "msg.recv").map(({ mid, q }) => [mid, q]));
  for (const message of truth.messages) {
    const receipt = receipts.get(events[message.before].mid);
    if (receipt) Object.assign(message, { isRecorded: true, arrived: receipt - 1 });
  }
  for (const word of subjectsOf(events, begin(header))) {
    const { subject, ts } = parseFollowWord(word);
    const first = events.findIndex((event) => event.ts > ts - 1e6);
    const { beats } = beatsOf(foldAll(begin(header), events.slice(0, first)), events.slice(first), subject);
    for (const message of truth.messages)
      message.isShown = !("node" in subject) && events[message.before].ts >= beats[0]?.ts;
    for (const [index, beat] of beats.entries()) {
      const check = (what, isRight, detail) => {
        report.compared[what] += 1;
        if (!isRight) report.wrong.push(`${what}: ${name} ${word} beat ${index} (${beat.kind}): ${detail}`);
      };
      report.kinds[beat.kind] = (report.kinds[beat.kind] ?? 0) + 1;
      report.convoys += beat.caption.includes("A's convoy");
      const [, unlocked] = /account (\d+) keeps \S+ and is unlocked/.exec(beat.caption) ?? [];
      if (unlocked)
        check(
          "lock",
          !beat.scene.clusters.some(({ accounts }) =>
            accounts.some(({ id, locked }) => locked && id === Number(unlocked)),
          ),
          beat.caption,
        );
      compareNodes(beat, subject, truth, check);
      compareChoices(beat, truth, check);
      compareMessages(beat, beats.at(-1).cut, first, truth, check);
      const drawn = JSON.stringify(marksOf(beat.scene, layOut(beat.scene, 1240, 540), new Set()));
      if (/undefined|NaN/.test(beat.caption + drawn))
        report.wrong.push(`words: ${name} ${word} beat ${index}: ${beat.caption}`);
    }
  }
}

const [folder] = process.argv.slice(2);
for (const name of readdirSync(folder)) {
  const [truth, header, ...events] = readFileSync(`${folder}/${name}`, "utf8")
    .split("\n")
    .map((line) => JSON.parse(line));
  compareRun(name, truth, header, events);
}
console.log(JSON.stringify(report));
