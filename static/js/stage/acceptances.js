/**
 * Which slots are chosen, as far as the trace tells: a majority has accepted the value in one ballot, whether or not any
 * node knows it. An acceptance counts once it is on disk. The trace shows that only when the node answers Accepted,
 * reports the value in a Promise or sends Prepare, so a leader's own acceptance usually leaves the question unanswered.
 */

import { compareBallots } from "../feed/fold/ballots.js";

export class Acceptances {
  /** By "<cluster> <slot>", and then by ballot: who has accepted, and who of them has that on disk. */
  #rounds = new Map();

  /** @param {object} state a state of reducer.js */
  constructor({ nodes, clusters, paxos = {} }) {
    Object.assign(this, { nodes, clusters });
    for (const { slots = [], messages = [] } of Object.values(paxos)) {
      for (const { s, at } of slots)
        for (const [n, { b, accepted }] of Object.entries(at)) if (accepted) this.accept(Number(n), s, b);
      for (const { m, n, s, b } of messages) if (m === "accepted" && b) this.confirm(n, s, b);
    }
  }

  #roundsOf(cluster, slot) {
    return [...(this.#rounds.get(`${cluster} ${slot}`)?.values() ?? [])].sort((x, y) => compareBallots(x.b, y.b));
  }

  #isMajority(cluster, nodes) {
    return 2 * nodes.size > this.clusters[cluster].nodes.length;
  }

  accept(node, slot, b) {
    const key = `${this.nodes[node].cluster} ${slot}`;
    if (!this.#rounds.has(key)) this.#rounds.set(key, new Map());
    const rounds = this.#rounds.get(key);
    if (!rounds.has(`${b}`)) rounds.set(`${b}`, { b, accepted: new Set(), written: new Set() });
    rounds.get(`${b}`).accepted.add(node);
  }

  /** The `event` shows that a recorded acceptance is on the node's disk. */
  confirm(node, slot, b, event = null) {
    const { cluster } = this.nodes[node] ?? {};
    const round = this.#rounds.get(`${cluster} ${slot}`)?.get(`${b}`);
    if (!round?.accepted.has(node)) return;
    round.written.add(node);
    if (this.#isMajority(cluster, round.written)) round.event ??= event;
  }

  /** A leader has learned that the slots up to `watermark` are chosen, from these `votes` by slot. It counts its own last. */
  confirmLeader({ id, cluster, ballot, votes, chosen }, watermark) {
    for (let slot = watermark; slot > chosen && votes[slot]; slot -= 1) {
      const [all, others] = [new Set(votes[slot]), new Set(votes[slot].filter((voter) => voter !== id))];
      if (this.#isMajority(cluster, all) && !this.#isMajority(cluster, others)) this.confirm(id, slot, ballot);
    }
  }

  /** The first `ballot` in which a slot was chosen, `by` whom, and the `event` that showed it; undefined if none is known. */
  choiceOf(cluster, slot) {
    const round = this.#roundsOf(cluster, slot).find(({ written }) => this.#isMajority(cluster, written));
    return round && { ballot: round.b, by: [...round.written].sort((a, b) => a - b), event: round.event };
  }

  /** Whether the slot is chosen in ballot `b` as soon as its leader's own acceptance is on disk. */
  awaitsLeader(cluster, slot, b) {
    const round = this.#rounds.get(`${cluster} ${slot}`)?.get(`${b}`);
    return Boolean(round?.accepted.has(b[1])) && this.#isMajority(cluster, new Set([...round.written, b[1]]));
  }

  /** Whether a majority has accepted in one ballot, on disk or not. */
  mayBeChosen(cluster, slot) {
    return this.#roundsOf(cluster, slot).some(({ accepted }) => this.#isMajority(cluster, accepted));
  }
}
