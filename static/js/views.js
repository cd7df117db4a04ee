/**
 * Pure functions for the list of a cluster's ballots. A `view` is one ballot's entry in `state.paxos[cluster].views`
 * (reducer.js). Its `n` is the candidate, and `led` is the time at which it became leader, or 0.
 */

/** Reconstruct the trace events of a ballot, with the fields that its entry still has, so that they can be narrated. */
export function eventsOf(view, cluster) {
  const common = { cl: cluster, b: view.b, ts: view.ts };
  const events = [];
  if (view.why) {
    const cause = { why: view.why, since_ms: view.since_ms || undefined, silent: view.silent || undefined };
    events.push({ k: "paxos.ballot", n: view.n, ...common, ...cause });
  }
  for (const node of view.promised.filter((node) => node !== view.n)) events.push({ k: "paxos.ballot", n: node, ...common });
  if (view.led) {
    const { w, quorum, again } = view;
    events.push({ k: "paxos.leader", n: view.n, leader: view.n, ...common, ts: view.led, w, quorum, again });
  }
  return events;
}

const FAILED = "failed";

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
    const lastGroup = groups.at(-1);
    if (failed && lastGroup?.failed) lastGroup.views.push(view);
    else groups.push({ failed, views: [view] });
  }
  return groups.map((group) => group.views);
}
