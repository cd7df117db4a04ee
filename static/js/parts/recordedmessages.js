/**
 * For a recording of an external program, draws the last messages before the playback position in a space-time diagram.
 */

import { lastMessages } from "../spacetime.js";
import { SpaceTime } from "./spacetime.js";

const RECENT_MESSAGES = 30;

export class RecordedMessages {
  /** @param {HTMLElement} root */
  constructor(root) {
    this.diagram = new SpaceTime(root);
  }

  update(view) {
    const [cluster] = Object.values(view.clusters);
    const paxosState = view.paxos[cluster.id];
    const communicating = new Set(lastMessages(paxosState, RECENT_MESSAGES).flatMap(({ n, to }) => [n, to]));
    // Clients and services never report being up. They get a line in the diagram only if they have a message in it.
    const lanes = cluster.nodes.filter((id) => communicating.has(id) || view.nodes[id].up !== "unknown");
    const nodes = lanes.map((id) => ({ id, name: cluster.names[id] }));
    this.diagram.update(paxosState, nodes, { most: RECENT_MESSAGES }, { name: "the last moment", grows: false });
  }
}
