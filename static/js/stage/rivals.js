/** Finds the transactions that compete with a followed one for a lock. */

import { isZero } from "../feed/fold/tx.js";

const RIVALS_MAX = 3;

const isAbout = (event, tx) => event.tx === tx || Boolean(event.txs?.includes(tx));

/**
 * @returns {{events: object[], rivals: {tx: string, events: object[]}[]}} the subject's own events, and those of each
 *   transaction that holds or wants the lock of one of its accounts while it is under way
 */
export function rivalsOf(events, { request, accounts, subject, from, to, led }) {
  const own = events.filter((event) => request?.tx && isAbout(event, request.tx));
  const ids = new Set(subject.tx && !isZero(subject.tx) ? accounts.map(({ id }) => id) : []);
  const wantsAccount = (event) =>
    (event.k === "tx.lock" ? event.accounts : event.k === "tx.submit" ? [event.from, event.to] : [])?.some((id) =>
      ids.has(id),
    );
  const others = new Set(
    events
      .filter((event) => event.ts <= to && led.has(event) && event.tx !== subject.tx && wantsAccount(event))
      .map(({ tx }) => tx)
      .filter((tx) => !isZero(tx)),
  );
  const rivals = [];
  for (const tx of [...others].slice(-8 * RIVALS_MAX)) {
    const its = events.filter((event) => isAbout(event, tx));
    const end = its.findLast((event) => event.k === "tx.apply" && led.has(event));
    if (!(end?.ts < from)) rivals.push({ tx, events: its });
  }
  return { events: own, rivals: rivals.slice(0, RIVALS_MAX) };
}
