/** A member of a convoy has no prepare, vote or decision of its own. Its convoy's are what happened to it. */

/** `events`, in which those of the convoy that decided `tx` have become events of `tx`. */
export function withConvoyOf(tx, events) {
  const outcome = events.find((event) => event.tx === tx && event.convoy);
  if (!outcome) return events;
  const { convoy } = outcome;
  const coordinators = new Set(events.filter((event) => event.convoy === convoy).map(({ n }) => n));
  return events
    .filter((event) => !(event.tx === convoy && event.k === "tx.apply" && coordinators.has(event.n)))
    .map((event) => {
      if (event.tx === convoy) return { ...event, tx };
      return event.txs?.includes(convoy) ? { ...event, txs: event.txs.with(event.txs.indexOf(convoy), tx) } : event;
    });
}
