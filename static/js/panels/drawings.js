/** The stage's other drawings (stage/drawing.js is the first), of its beats or else of the store's view. */

import { cardsOf, diagramOf } from "../stage/draw/diagram.js";
import { folded, longLogOf, withoutUpkeep, withTransfers } from "../stage/draw/longlog.js";
import { pickerOf } from "../stage/drawing.js";
import { exchangeOfBeats, exchangeOfState } from "../stage/exchange.js";
import { mark } from "../stage/marks.js";
import { clustersOf } from "../stage/scene.js";
import { worldOf } from "../stage/world.js";

/** The room above a drawing, for the form and for a replay's buttons. */
const BAND = 66;
/** On a phone, those buttons are below the sentence. */
const PHONE_WIDTH = 700;

/** Every slot that the state remembers, and the next free one. */
function recordedSlots(_, nodes) {
  const slots = [...new Set(nodes.flatMap(({ log }) => Object.keys(log).map(Number)))].sort((a, b) => a - b);
  return [...slots, Math.max(0, ...slots, ...nodes.map(({ chosen }) => chosen)) + 1];
}

export function drawingsOf({ store, player }) {
  const hasClient = () => player.beats.some((beat) => beat.scene.requests?.length > 0);
  const topOf = (scene, width) => ((player.isOpen ? hasClient() || width >= PHONE_WIDTH : scene.hasBand) ? BAND : 0);
  const messages = (scene, width, height, { opened, picks }) => {
    const exchange = player.isOpen
      ? exchangeOfBeats(player.beats, player.index)
      : exchangeOfState(store.view, scene, opened ?? scene.active ?? scene.clusters[0].id);
    const room = { width, height, top: topOf(scene, width), hasClient: hasClient(), opens: !player.isOpen };
    const marks = diagramOf(exchange, room, pickerOf(picks));
    return player.isOpen ? marks : [mark("g", "recent", { class: "recent-messages" }, marks)];
  };
  const log = (scene, width, height, { opened, picks }) => {
    const clusters = player.isOpen
      ? scene.clusters
      : clustersOf(store.view, worldOf(store.view), recordedSlots)
          .map((cluster) => folded(withTransfers(cluster, store.view)))
          .map((cluster) => (width < PHONE_WIDTH ? withoutUpkeep(cluster) : cluster));
    const room = { top: topOf(scene, width), width, height, opened };
    return [...cardsOf(scene, width), ...longLogOf({ ...scene, clusters }, room, pickerOf(picks))];
  };
  return { messages, log };
}
