/** The sentences of a new leader's takeover: who reports what, which value wins, and what fills a gap. */

import { ENTRIES } from "../base/vocabulary.js";
import { compareBallots } from "../feed/fold/ballots.js";
import { ballotText, isHousekeeping } from "./notation.js";
import { sent, slotsText, they, valueWords } from "./phrases.js";
import { UNKNOWN } from "./world.js";

const fromBallot = (b) => (b[0] > 0 ? ` from ballot ${ballotText(b)}` : "");

/** Whether the new leader's quorum reported several values for a slot, of which it proposes that of the highest ballot. */
function winnerOf({ world }, { n, s, b, value }) {
  const reports = world.nodes[n].promises
    .map((id) => world.nodes[id].reports[b]?.[s])
    .filter((report) => report?.value);
  const [winner] = reports.toSorted((x, y) => compareBallots(y.b, x.b));
  return winner?.value === value && reports.some((report) => report.value !== value) && winner;
}

/** No beat introduces the bank's own entries, so the caption says what one is. */
function glossOf(value) {
  const [word] = value.split(" ");
  return isHousekeeping(word) ? ` (${ENTRIES[word].meaning})` : "";
}

function proposeAgain(moment, again) {
  const [first] = again;
  const proposes = `n${first.n} proposes`;
  const contested = again.find((event) => winnerOf(moment, event));
  if (contested) {
    const { value, b } = winnerOf(moment, contested);
    return `The highest reported ballot wins slot ${contested.s}: ${proposes} ${valueWords(value)}${fromBallot(b)} again.`;
  }
  return again.length === 1 && first.value
    ? `${proposes} ${valueWords(first.value)} for slot ${first.s} again${glossOf(first.value)}.`
    : `${proposes} the reported values of ${slotsText(again.map(({ s }) => s))} again.`;
}

/** A new leader's first proposals: those `before` its NEW-VIEW entry, which is `view`. It `hasLock` of the subject. */
export function proposeView(moment, before, view, hasLock) {
  const { n } = view;
  if (before.length === 0) {
    const reason = hasLock ? "A's prepare record is chosen already" : "No promise reports a value to propose again";
    return `${reason}. n${n} proposes its NEW-VIEW entry for slot ${view.s}.`;
  }
  const reported = moment.world.nodes[n].again ?? [];
  const gaps = before.filter(({ s, value }) => value === "no-op" && s < reported.at(-1) && !reported.includes(s));
  const again = before.filter((event) => !gaps.includes(event));
  const ending =
    gaps.length > 0
      ? `No promise reports a value for ${slotsText(gaps.map(({ s }) => s))}: a no-op fills the gap.`
      : "Its NEW-VIEW entry follows.";
  return again.length > 0 ? `${proposeAgain(moment, again)} ${ending}` : ending;
}

/** What a Promise reports, as the end of a sentence. */
function reportOf({ world }, { n, b, again }) {
  if (again.length > 1) return `values in ${slotsText(again)}`;
  const { value, b: accepted } = world.nodes[n].reports[b]?.[again[0]] ?? UNKNOWN;
  return `${valueWords(value)}${fromBallot(accepted)} in slot ${again[0]}`;
}

export function promise(moment) {
  const promises = sent(moment, "promise");
  const opening = `${they(moment.heads, "promise")} to refuse lower ballots`;
  const reporting = promises.filter(({ again }) => again?.length > 0);
  if (reporting.length === 0) return `${opening}${promises.length > 0 ? ", with no value in doubt to report" : ""}.`;
  const reports = [...new Set(reporting.map((send) => reportOf(moment, send)))].map((report) => {
    const senders = reporting.filter((send) => reportOf(moment, send) === report);
    return `${they(senders, "report")} ${report}`;
  });
  return `${they(moment.heads, "promise")}. ${reports.join("; ")}.`;
}
