/** Events and outcomes of the folded ballots of a cluster (reducer.js, `paxos[cluster].views`). Pure. */

/** The events that a view was folded from, as far as it keeps their fields. */
export function eventsOf(view, cluster) {
  const common = { cl: cluster, b: view.b, ts: view.ts };
  const found = [];
  if (view.why) {
    const why = { why: view.why, since_ms: view.since_ms || undefined, silent: view.silent || undefined };
    found.push({ k: "paxos.ballot", n: view.n, ...common, ...why });
  }
  for (const node of view.promised.filter((node) => node !== view.n)) found.push({ k: "paxos.ballot", n: node, ...common });
  if (view.led) {
    const { w, quorum, again } = view;
    found.push({ k: "paxos.leader", n: view.n, leader: view.n, ...common, ts: view.led, w, quorum, again });
  }
  return found;
}

const FAILED = "came to nothing";

/** How a ballot ended, in a word. */
export function endOf(view, views) {
  if (view.led) return views.at(-1) === view ? "leads" : "led";
  return views.at(-1) === view ? "open" : FAILED;
}

/** Ballots, newest first; consecutive failed ones form one group. */
export function groupsOf(views) {
  const groups = [];
  for (const view of [...views].reverse()) {
    const failed = endOf(view, views) === FAILED;
    const last = groups.at(-1);
    if (failed && last?.failed) last.views.push(view);
    else groups.push({ failed, views: [view] });
  }
  return groups.map((group) => group.views);
}
