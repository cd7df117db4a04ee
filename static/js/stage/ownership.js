/**
 * Who owns the accounts that move in a sandbox's beats, and who the client believes owns them. Pure functions.
 *
 * @typedef {object} Bar a row above the lanes of a space-time diagram (draw/owners.js)
 * @property {string[]} names the longest first
 * @property {{start: number, texts: string[], hue?: number, look?: string}[]} stretches each lasts until the next
 */

import { hueOf } from "./marks.js";

/** A request and its answer take no time. They are drawn this share of a beat before and after it. */
export const CLIENT_SHARE = 0.45;
const OWNERS_MAX = 3;

const ownersOf = ({ clusters }, account) => clusters.filter(({ owns }) => owns.includes(account));
const hueIn = ({ clusters }, cluster) => hueOf(cluster, clusters.indexOf(cluster));
const changesIn = (stretches) => stretches.filter(({ texts }, index) => texts[0] !== stretches[index - 1]?.texts[0]);

function ownerAt(scene, account) {
  const [owner, ...others] = ownersOf(scene, account);
  if (!owner) return { texts: ["nobody"], look: "nobody" };
  if (others.length > 0) return { texts: ["two owners", "two"], look: "two" };
  const [name, hue] = [`cluster ${owner.id}`, hueIn(scene, owner)];
  return owner.frozen.includes(account)
    ? { texts: [`${name}, frozen`, "frozen"], hue, look: "frozen" }
    : { texts: [name, owner.id], hue };
}

const historyOf = (scenes, account) => changesIn(scenes.map((scene, start) => ({ start, ...ownerAt(scene, account) })));

/** The accounts that are frozen or change their owner in any of the scenes. */
export const movingIn = (scenes) =>
  scenes[0].clusters.flatMap(({ owns }) => owns).filter((account) => historyOf(scenes, account).length > 1);

/** The client begins with the first owner. It learns from a refusal, unless the visitor has sent it elsewhere. */
function beliefsOf(scenes, account) {
  const [first] = ownersOf(scenes[0], account);
  const beliefs = scenes.map((scene, column) => {
    const cluster = scene.clusters.find(({ id }) => id === (scene.map[account] ?? first.id));
    const [{ id: node }] = cluster.nodes;
    const isSent = scene.messages.some(({ from, to, answers }) => (from === "client" ? to : answers && from) === node);
    return {
      start: column && column + (isSent ? -CLIENT_SHARE : CLIENT_SHARE),
      texts: [`account ${account} is in cluster ${cluster.id}`, `cluster ${cluster.id}`, cluster.id],
      hue: hueIn(scene, cluster),
      look: "belief",
    };
  });
  return changesIn(beliefs);
}

/**
 * A bar for the accounts that move together, and one for the client's map if it asks about one of them.
 * @returns {Bar[]}
 */
export function barsOf(scenes) {
  const moving = movingIn(scenes);
  const together = new Map();
  for (const account of moving) {
    const key = JSON.stringify(historyOf(scenes, account));
    together.set(key, [...(together.get(key) ?? []), account]);
  }
  const groups = [...together.values()].slice(0, OWNERS_MAX);
  const owners = groups.map((accounts) => ({
    names: [
      `owner of account${accounts.length > 1 ? "s" : ""} ${accounts.join(", ")}`,
      `owner of ${accounts}`,
      "owner",
    ],
    stretches: historyOf(scenes, accounts[0]),
  }));
  const asked = groups.flat().find((account) => account in scenes.at(-1).map);
  if (asked === undefined) return owners;
  return [...owners, { names: ["the client’s map", "map"], stretches: beliefsOf(scenes, asked) }];
}
