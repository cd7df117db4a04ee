/**
 * Pure functions for the list of a cluster's ballots. A `view` is one ballot's entry in `state.paxos[cluster].views`
 * (reducer.js). Its `n` is the candidate, `why` the election's cause, and `led` the time of victory, or 0.
 */

/** Rebuild a ballot's trace events (candidacy, promises, victory), so that narrate.js can describe them. */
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

/** A ballot's status. The newest ballot is "leads" or still "open"; an older one is "led" or "failed". */
export function ballotStatus(view, views) {
  if (view.led) return views.at(-1) === view ? "leads" : "led";
  return views.at(-1) === view ? "open" : FAILED;
}

/** Group the ballots, newest first. Only consecutive failed ballots share a group. */
export function groupsOf(views) {
  const groups = [];
  for (const view of [...views].reverse()) {
    const failed = ballotStatus(view, views) === FAILED;
    const lastGroup = groups.at(-1);
    if (failed && lastGroup?.failed) lastGroup.views.push(view);
    else groups.push({ failed, views: [view] });
  }
  return groups.map((group) => group.views);
}
