/** The picture of *Why?*: an account's nets in a plan's window, under the placements before and after it. */

import { find, findAll, show, text } from "../base/dom.js";
import { dotNear } from "../map/dots.js";
import { drawRing, netsIn, tallyOf } from "../map/nets.js";
import { Paint } from "../map/paint.js";

/** More would leave no room for the accounts' numbers. */
const NETS_MAX = 12;

export function drawWhy(picture) {
  const root = find("[data-nets-of]");
  if (!root || !picture?.targets) return;
  const account = Number(root.dataset.netsOf);
  const all = JSON.parse(find("script", root).textContent);
  const nets = netsIn(picture, all).slice(0, NETS_MAX);
  show(root, nets.length > 0);
  const which = nets.length < all.length ? "the heaviest " : "";
  for (const [index, figure] of nets.length > 0 ? findAll("figure", root).entries() : []) {
    const [frame, caption] = ["ring", "tally"].map((part) => find(`[data-part=${part}]`, figure));
    const owners = [picture.owners, picture.targets][index];
    frame.replaceChildren();
    const [paint, r] = [new Paint(frame), frame.clientWidth / 2];
    paint.prepare({ width: 2 * r, height: 2 * r });
    paint.clear(paint.air);
    const places = drawRing(paint, { x: r, y: r, r }, nets, { picture, owners });
    const own = places.get(dotNear(picture, account));
    paint.circle(paint.air, { ...own, r: own.r + 2 }, { stroke: paint.colours.text, width: 2.5 });
    text(caption, `${["Before", "After"][index]} the plan: ${which}${tallyOf(nets, owners)}`);
  }
}
