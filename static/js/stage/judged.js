/**
 * The beats of a set that the judge ran on another program (consensus/course/judge/recording.py): one for each request,
 * fault and closing remark. The judge sees neither messages nor leaders, so the scenes have none.
 */

const FAULTS = {
  "node.fail": ["failed", "fails"],
  "node.recover": ["up", "recovers"],
  "node.down": ["down", "is killed"],
  "node.pause": ["paused", "is paused"],
  "node.up": ["up", "resumes"],
};
const LOST_MARK = "Lost mark: ";
const ENDED = "The set ended early";
const STANDARD_ERROR = "Standard error: ";
const AFTERWARDS = "after the set";

const either = (values) => values.join(" or ");
const capitalized = (words) => words[0].toUpperCase() + words.slice(1);
/** "committed: account 1 holds 10" is an answer and its reason. A list of nodes, "n1 : 8", has no reason. */
function withReason(words) {
  const [, main, reason] = /^(.*?\S)(?:: |, (?=whatever))(.*)$/s.exec(words) ?? [null, words, ""];
  // A list breaks only between its nodes.
  return { main: main.replace(/n\d+ : \d+( or \d+)?/g, (item) => item.replaceAll(" ", "\u00a0")), reason };
}

/**
 * @param {object} state the reducer's state before the `events`
 * @returns {{q: number, ts: number, scene: object, caption: string, phase: string, place: string, verdict?: string,
 *   accounts?: number[], asked?: object, possible?: object, came?: object}[]} the last three are `{main, reason}`
 */
export function judgedBeats(state, events) {
  const nodes = Object.fromEntries(Object.values(state.nodes).map(({ id, up }) => [id, up === "unknown" ? "up" : up]));
  const requests = events.filter(({ k, args }) => k === "ctl" && args?.op);
  const beats = [];
  for (const event of events) {
    if (event.k === "agg") for (const [id, status] of Object.entries(event.nodes ?? {})) nodes[id] = status.state;
    if (event.k in FAULTS) [nodes[event.n]] = FAULTS[event.k];
    const beat = beatOf(event, events, requests, beats.at(-1));
    // The last payment that the program has reported for the account in question.
    const paid = [...beats, beat].findLast(
      (one) => one?.came?.main === "committed" && one.accounts.includes(beat?.accounts?.[0]),
    );
    if (beats.includes(paid)) nameCauses(beat, beats.slice(beats.indexOf(paid)));
    if (beat)
      beats.push({
        place: "",
        ...beat,
        q: event.q,
        ts: event.ts,
        scene: sceneOf(state, nodes, event.args ?? {}, beat, paid),
      });
  }
  const runs = [];
  for (const beat of beats) {
    if (beat.phase === runs.at(-1)?.[0].phase) runs.at(-1).push(beat);
    else runs.push([beat]);
  }
  return runs.flatMap((run) =>
    run.some(({ verdict }) => verdict === "lost") ? run.map((beat) => ({ ...beat, phase: `${beat.phase} ✗` })) : run,
  );
}

/** A wrong answer names the payment with which `since` begins, and the faults that followed. */
function nameCauses({ verdict, asked }, since) {
  const causes = since.filter(({ node }, index) => node || index === 0);
  if (verdict === "lost") asked.reason = `after ${causes.map((cause) => `“${cause.asked.main}”`).join(" and ")}`;
}

function beatOf(event, events, requests, previous) {
  if (event.k in FAULTS) {
    const words = `n${event.n} ${FAULTS[event.k][1]}`;
    return { phase: words, caption: `${words}.`, asked: { main: words }, node: event.n };
  }
  if (event.k === "ctl") return requestBeat(event, requests, previous);
  // Release 0.2 recorded a transfer only in this form.
  if (event.k === "tx.reply" && requests.length === 0)
    return requestBeat(
      { cmd: `a transfer of ${event.amt} from ${event.from} to ${event.to}`, result: event.outcome },
      [],
      previous,
    );
  if (event.k !== "mark") return null;
  if (event.text.startsWith(ENDED)) return endBeat(event, events, previous);
  if (!event.text.startsWith(LOST_MARK)) return { phase: "End", caption: event.text };
  return previous?.verdict === "lost" ? null : { phase: "Lost", caption: event.text, verdict: "lost" };
}

function requestBeat({ ts, cmd, result, args = {} }, requests, previous) {
  const { place = "", accounts = [], verdict, tries, amount } = args;
  const asked =
    { transfer: `${accounts[0]} pays ${amount} to ${accounts[1]}`, balance: `the balance of ${accounts[0]}` }[
      args.op
    ] ?? cmd;
  const possible = possibleOf(args);
  const came = withReason(result || "nothing");
  if (tries > 1) came.reason = [came.reason, `${tries} times`].filter(Boolean).join(", ");
  const caption =
    {
      lost: `Wrong: ${asked} should be ${possible.main}, but the program answered ${came.main}.`,
      wrong: `The program answered ${came.main}, not ${possible.main}. That may be temporary, so the judge asks again.`,
      right: `${capitalized(asked)}: ${came.main}. A correct bank may say that.`,
    }[verdict] ?? `${capitalized(asked)}: ${came.main}.`;
  return {
    phase: phaseAt(place, previous),
    asked: { main: asked, reason: remarksOn(args, ts, requests, previous) },
    caption: args.printed && verdict && verdict !== "right" ? printCaption(args) : caption,
    place,
    accounts,
    amount,
    verdict,
    possible,
    came,
  };
}

function possibleOf({ possible, op }) {
  if (possible) return withReason(possible);
  return {
    main: "–",
    reason: op === "transfer" || op === "balance" ? "judged together with the other answers" : "not judged",
  };
}

/** A request without a place of its own is concurrent, or was asked only for the report. */
const phaseAt = (place, previous) =>
  /command \d+/.exec(place)?.[0].replace("c", "C") ??
  (place === AFTERWARDS || previous?.phase === "Afterwards" ? "Afterwards" : "Requests");

function remarksOn(args, ts, requests, previous) {
  const { place = "" } = args;
  const overlaps = requests.filter(
    (other) => other.args !== args && other.args.sent < ts && args.sent < other.ts,
  ).length;
  const isProbe = args.amount === 1 && previous?.place === place && previous.verdict === "wrong" && previous.amount > 1;
  return [
    place,
    isProbe && "retried with amount 1",
    overlaps > 0 && `overlaps ${overlaps} other${overlaps > 1 ? "s" : ""}`,
  ]
    .filter(Boolean)
    .join(", ");
}

/** The program has exited, or has not carried out a request without which the set cannot go on. */
function endBeat({ text }, events, previous) {
  const lastError = events.findLast((event) => event.text?.startsWith(STANDARD_ERROR))?.text ?? "";
  const isUnanswered = previous?.came?.main === "late";
  return {
    phase: "End",
    caption: `${text}.`,
    verdict: "lost",
    ...(isUnanswered && {
      asked: previous.asked,
      possible: { main: "any answer" },
      came: { main: "nothing", reason: lastError },
    }),
  };
}

function printCaption({ accounts, printed, may_print: allowed = {}, verdict }) {
  const id = Object.keys(allowed).find((node) => !allowed[node].includes(Number(printed[node])));
  const fact = id
    ? `n${id} printed ${printed[id] ?? "nothing"} for account ${accounts[0]}, not ${either(allowed[id])}.`
    : "A node is missing.";
  return verdict === "lost" ? `This costs a mark: ${fact}` : `${fact} It may lag, so the judge asks again.`;
}

function sceneOf(state, nodeStates, args, beat, paid) {
  const clusters = Object.values(state.clusters).map(({ id, nodes: ids }) => {
    const nodes = ids.map((node) => nodeOf(node, nodeStates[node], args));
    const hasMajority = 2 * nodes.filter((node) => node.state === "up").length > nodes.length;
    const accounts = (args.accounts ?? []).flatMap((account, index) =>
      args.clusters?.[index] === id ? [accountOf(account, index, args, beat)] : [],
    );
    return {
      id,
      nodes,
      accounts,
      slots: [],
      hasCardRow: true,
      ...(!hasMajority && { note: "no majority", tone: "bad" }),
    };
  });
  const open = clusters
    .filter(({ nodes, accounts }) => accounts.length > 0 || nodes.some(({ id }) => id === beat.node))
    .map(({ id }) => id);
  const requests = paid && [
    { tx: "A", text: paid.asked.main, state: paid === beat ? "committed" : "committed before" },
  ];
  return { clusters, requests, hasBand: true, ...(open.length > 0 && { open, active: open[0] }) };
}

function nodeOf(id, state, { printed, may_print: allowed }) {
  const node = { id, state, role: "follower", timer: null, note: state === "up" ? "" : state };
  if (!printed || !(id in printed || allowed?.[id])) return node;
  const isWrong = allowed?.[id] && !allowed[id].includes(Number(printed[id]));
  const value = printed[id] ?? "nothing";
  if (isWrong) return { ...node, note: `${value} ≠ ${either(allowed[id])}`, tone: "bad" };
  return { ...node, note: state === "up" ? `prints ${value}` : `${state}: ${value}` };
}

/** The card shows what the account may hold. Among concurrent requests that is not known, so it shows the answer. */
function accountOf(id, index, { op, holds, amount, accounts }, { verdict, came, possible }) {
  const values = holds?.[id];
  const isWrong = verdict === "lost" || verdict === "wrong";
  const card = { id, tone: isWrong && op !== "print_balance" ? "bad" : undefined };
  if (op === "transfer" && came.main === "committed" && !isWrong && accounts[0] !== accounts[1])
    return { id, ...changeOf(values, amount, index === 0) };
  const isBalance = op === "balance" && /^-?\d+$/.test(came.main);
  return { ...card, text: isBalance ? answerText(came, possible, isWrong) : holdingText(values) };
}

function changeOf(values, amount, pays) {
  if (values?.length !== 1) return { text: `${pays ? "−" : "+"}${amount}` };
  const change = pays ? -amount : amount;
  return { was: values[0], balance: values[0] + (typeof values[0] === "bigint" ? BigInt(change) : change) };
}

const answerText = (came, possible, isWrong) =>
  isWrong && /^\d+$/.test(possible.main) ? `${came.main} ≠ ${possible.main}` : came.main;

function holdingText(values) {
  if (!values) return "uncertain";
  return values.length > 2 ? `${values[0]} … ${values.at(-1)}` : either(values);
}
