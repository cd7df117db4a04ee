/** Fetches the picture (map/dots.js) that the live map needs, and no more often than it must. */

import { read } from "../base/rest.js";
import { plainPicture } from "../map/dots.js";
import { isOver } from "../map/story.js";

/** The picture of the present traffic costs the site much more than its figures do. */
const RECENT_MS = 15_000;
/** Each new picture reseats the dots, so it follows a change no sooner than this after the last one. */
const CHANGED_MS = 3_000;

/** A load that flows while the groups are together is drawn over them. */
function showsLastTraffic({ headline, last_traffic: last }, state) {
  return headline.of === "last_traffic" || (last?.verdict === "together" && state !== "groups");
}

/**
 * Which picture the map needs: "plain" (only the owners), that of its "run", of the "last" traffic, or of the "recent"
 * traffic. Within a kind, another `version` is another picture.
 */
function needOf({ run, now, picture }, state) {
  // A redistribution has a picture from its state "groups" on, and targets from "plan" on.
  if (run?.state === "traffic" && !isOver(run)) return { kind: "plain" };
  if (run)
    return { kind: "run", version: `${run.id} ${run.state === "groups"}`, path: `redistributions/${run.id}/picture/` };
  const accounts = now.sizes.reduce((sum, size) => sum + size, 0);
  if (showsLastTraffic(now, state))
    return {
      kind: "last",
      version: `${now.last_traffic.ended} ${now.epoch} ${accounts}`,
      path: "map/?last_traffic=true",
    };
  const few = now.headline.of === "few" && now.headline.transactions;
  const needsOwners = state === "groups" || picture?.per_idle_dot > 1 || few;
  return { kind: "recent", version: `${few} ${needsOwners && now.epoch} ${accounts}`, path: "map/" };
}

export class MapPictures {
  /** The need that the present picture has met, and `at` what time; null if it has met none. */
  #met = null;

  forget() {
    this.#met = null;
  }

  /** @param {{head: object, state: string, isInUse: boolean}} map `isInUse` while the picture is being looked into */
  async pictureFor(content, map) {
    const need = needOf(content, map.state);
    if (!this.#isDue(need, content, map) || (need.kind === "plain" && !map.head.run)) return content.picture;
    const picture = need.kind === "plain" ? plainPicture(map.head) : await read(need.path);
    this.#met = { ...need, at: performance.now() };
    return picture;
  }

  #isDue(need, content, { state, isInUse }) {
    const met = this.#met;
    if (!met) return true;
    const hasChanged = need.kind !== met.kind || need.version !== met.version;
    if (content.run) return hasChanged;
    if (this.#isOfAnotherBank(content)) return true;
    if (isInUse) return false;
    const ageMs = performance.now() - met.at;
    if (hasChanged) return need.kind !== met.kind || ageMs > CHANGED_MS;
    return need.kind === "recent" && state !== "groups" && ageMs > RECENT_MS;
  }

  /** Whether the bank has other clusters by now, or a reset has dropped the traffic that is drawn. */
  #isOfAnotherBank({ picture, now }) {
    return picture.clusters.length !== now.clusters.length || (this.#met.kind === "last" && !now.last_traffic);
  }
}
