/**
 * Draws a space-time diagram of the last messages before the playback position. It is used for recordings that come
 * from another program.
 */

import { lastMessages } from "./spacetime.js";
import { SpaceTime } from "./lanecanvas.js";

const RECENT_MESSAGES = 30;

export class RecordedMessages {
  /** @param {HTMLElement} root */
  constructor(root) {
    this.diagram = new SpaceTime(root);
  }

  update(view) {
    const [cluster] = Object.values(view.clusters);
    const paxosState = view.paxos[cluster.id];
    const activeIds = new Set(lastMessages(paxosState, RECENT_MESSAGES).flatMap(({ n: from, to }) => [from, to]));
    // Clients and services never report their state. They are shown only if they sent or received one of these messages.
    const shownIds = cluster.nodes.filter((id) => activeIds.has(id) || view.nodes[id].up !== "unknown");
    const nodes = shownIds.map((id) => ({ id, name: cluster.names[id] }));
    this.diagram.update(paxosState, nodes, { most: RECENT_MESSAGES }, { name: "the last moment", grows: false });
  }
}
