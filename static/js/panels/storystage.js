/** The stage beside a scenario or a test set. It plays from a recording, which need not be of the live bank. */

import { find } from "../base/dom.js";
import { emptyScene } from "../stage/episodes.js";
import { clockOf } from "../stage/player.js";
import { Stage } from "../stage/stage.js";
import { markSlowMotion } from "../shell/frame.js";
import { replayActions } from "./replay.js";

/** How long a last beat stays before the next episode plays by itself. */
const LINGER_MS = 2_500;

export class StoryStage extends Stage {
  constructor({ actions }) {
    super(find("#stage"));
    /** Grows whenever something else is asked for, so that an answer that comes late is dropped. */
    this.turn = 0;
    /** Called when the last beat has played and has had time to be read. */
    this.onPlayed = () => {};
    this.player.addEventListener("beat", () => this.#onBeat());
    this.player.addEventListener("close", () => markSlowMotion(null));
    Object.assign(actions, replayActions(this));
  }

  get isAtEnd() {
    return this.player.isOpen && this.player.index === this.player.beats.length - 1;
  }

  /** Stop, and show `caption` with `scene`, or with the picture as it is. */
  rest(caption, scene = this.picture.scene ?? this.nodesOnly()) {
    this.turn += 1;
    clearTimeout(this.lingering);
    this.show(scene, caption);
  }

  nodesOnly() {
    return emptyScene(JSON.parse(find("#topology").textContent));
  }

  /** Play the beats that `read` resolves to. If it fails, one beat says so and shows nothing but the nodes. */
  async playFrom(read, caption) {
    this.rest("Reading the recording…");
    const { turn } = this;
    const beats = await read().catch((error) => [
      { kind: "still", scene: this.nodesOnly(), caption, note: `Nothing is drawn: ${error.message}.` },
    ]);
    if (turn === this.turn) this.play(beats);
  }

  /** The real time within the transfer or election being shown. Each one counts from 0. */
  #clock() {
    const { beats, index } = this.player;
    const end = beats.findIndex((beat, later) => later > index && !(beat.ms >= beats[later - 1].ms));
    const own = end < 0 ? beats : beats.slice(0, end);
    return own.at(-1).ms > 0 ? clockOf({ beats: own, index }) : "";
  }

  #onBeat() {
    markSlowMotion(this.#clock());
    clearTimeout(this.lingering);
    if (this.isAtEnd && this.player.isPlaying) this.lingering = setTimeout(() => this.onPlayed(), LINGER_MS);
  }
}
