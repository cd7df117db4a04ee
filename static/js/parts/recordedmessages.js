/** The last messages of external nodes, up to the current moment. */

import { lastMessages } from "../spacetime.js";
import { SpaceTime } from "./spacetime.js";

const LAST = 30;

export class RecordedMessages {
  /** @param {HTMLElement} root */
  constructor(root) {
    this.diagram = new SpaceTime(root);
  }

  update(view) {
    const [cluster] = Object.values(view.clusters);
    const group = view.paxos[cluster.id];
    const ends = new Set(lastMessages(group, LAST).flatMap(({ n, to }) => [n, to]));
    // Clients and services are never reported as up: they get a lane only if they have a message.
    const lanes = cluster.nodes.filter((id) => ends.has(id) || view.nodes[id].up !== "unknown");
    const nodes = lanes.map((id) => ({ id, name: cluster.names[id] }));
    this.diagram.update(group, nodes, { most: LAST }, { name: "the last moment", grows: false });
  }
}
