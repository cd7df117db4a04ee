/** The stage plays a convoy's prepare, vote and decision once, and not the copies that its members have. */

const TX_KINDS = { "convoy.lock": "tx.lock", "convoy.apply": "tx.apply" };

const isShared = ({ k, convoy, cl, participant }) => Boolean(convoy) && (k !== "tx.apply" || cl === participant);
const keyOf = ({ k, n }) => `${k} ${n}`;

/** `trace`, in which the events of the convoy that decided `tx` have become events of `tx`. */
export function withConvoyOf(tx, trace) {
  const events = trace.map((event) => (event.k in TX_KINDS ? { ...event, k: TX_KINDS[event.k] } : event));
  const convoy = events.find((event) => event.tx === tx && event.k === "tx.apply" && event.convoy)?.convoy;
  if (!convoy) return events.filter((event) => !isShared(event));
  // The stored steps of a transaction have only the copies.
  const originals = new Set(events.filter((event) => event.tx === convoy).map(keyOf));
  const standsIn = (event) => event.tx === tx && event.convoy === convoy && !originals.has(keyOf(event));
  const coordinators = new Set(events.filter((event) => event.convoy === convoy && !isShared(event)).map(({ n }) => n));
  // The other members want the same account, but do not compete for it.
  const others = new Set(events.filter((event) => event.convoy === convoy && event.tx !== tx).map((event) => event.tx));
  // An attempt of its own has given way.
  const isEarlier = (event) => event.tx === tx && !event.convoy && !["tx.submit", "tx.reply"].includes(event.k);
  return events
    .filter((event) => !isEarlier(event))
    .filter((event) => !others.has(event.tx) && (!isShared(event) || standsIn(event)))
    .filter((event) => !(event.tx === convoy && event.k === "tx.apply" && coordinators.has(event.n)))
    .map((event) => {
      if (event.tx === convoy) return { ...event, tx };
      return event.txs?.includes(convoy) ? { ...event, txs: event.txs.with(event.txs.indexOf(convoy), tx) } : event;
    });
}
