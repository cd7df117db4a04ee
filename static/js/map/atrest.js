/** What the map says while it shows no redistribution. Pure functions of a `Content` (story.js) that has `now`. */

import { count } from "../base/format.js";
import { shareAtHome } from "./dots.js";
import { aboutDots, aboutNets, accounts, hasHulls } from "./idioms.js";

/** Below this share, transfers across clusters are called few. */
export const RARE_PCT = 15;
/** Groups are drawn as such while this share of their accounts is at home. By chance, about half are or fewer. */
const GROUPED_MIN = 0.7;
/** The verdicts under which the map sees nothing that a plan could gain. */
const SETTLED = ["together", "no_groups", "hubs"];
const PURPOSE = "Redistribute moves those who pay each other into one cluster.";

/** The active clusters that own less than half of their share, by the body of /api/map/now/. */
export function clustersToFill({ clusters, sizes, states, change }) {
  if (change && !change.is_over) return [];
  const share = sizes.reduce((sum, size) => sum + size, 0) / states.filter((state) => state === "active").length;
  return clusters.filter((_, index) => states[index] === "active" && sizes[index] < share / 2);
}

/** The stored sample of the last real traffic, if the map is about that. */
export const lastTrafficOf = ({ run, now }) => (!run && now?.headline.of === "last_traffic" ? now.last_traffic : null);

export const isGrouped = (picture) => picture.verdict !== "few" && shareAtHome(picture, picture.owners) >= GROUPED_MIN;

export function hasNothingToGain(content) {
  const last = lastTrafficOf(content);
  return Boolean(last?.is_planned_for) || SETTLED.includes((last ?? content.picture).verdict);
}

/** What there is to say of the clusters, before the traffic; "" if nothing. */
function clustersCaption({ now, meanwhile, drained = [], down = [] }) {
  if (now.change && !now.change.is_over) return now.change.text;
  if (now.adding) return `A cluster is being added: ${now.adding}.`;
  if (meanwhile) return meanwhile;
  const missed = down.filter((cluster) => !drained.includes(cluster));
  if (missed.length === 1) return `Cluster ${missed[0]} has no majority, so its accounts can neither pay nor be paid.`;
  if (missed.length > 1)
    return `Clusters ${missed.join(", ")} have no majority, so their accounts can neither pay nor be paid.`;
  if (down.length > 0) return `Cluster ${down[0]} is down. It is drained, so no account is affected.`;
  if (now.change) return now.change.text;
  const [needy] = clustersToFill(now);
  if (!needy) return "";
  const size = now.sizes[now.clusters.indexOf(needy)];
  return `Cluster ${needy} owns ${size ? `only ${accounts(size)}` : "no account"}. A plan can fill it with accounts that pay each other.`;
}

/** For each verdict: what the traffic is like, and what follows from that. */
const FINDINGS = {
  together: (_, { cross_shard_pct: share }) => [
    share < RARE_PCT ? "Most who pay each other share a cluster." : "The groups are together.",
    share > 0 ? "Only the red transfers cross." : "No transfer crosses.",
  ],
  scattered: (picture, last) => [
    isGrouped(picture) ? "Some groups are torn apart." : "Those who pay each other are scattered over the clusters.",
    last.is_planned_for ? "The last plan found no better placement." : "Redistribute brings them together.",
  ],
  no_groups: () => ["These transfers show no clear groups.", "Red ones need two-phase commit."],
  hubs: () => ["A few hubs trade with everybody.", "Wherever a hub lives, most of its partners live elsewhere."],
  too_little: () => ["These transfers are too few to show groups.", "Red ones need two-phase commit."],
};

function newerSentence(ties) {
  const crossed = ties.filter((row) => new Set(row.slice(row.length / 2)).size > 1).length;
  const mark = ties.some((row) => row.length > 4) ? "bold net" : "wide line";
  if (ties.length === 1)
    return `The ${mark} is a newer transfer, which ${crossed ? "crosses clusters" : "does not cross"}.`;
  return `The ${mark}s are ${count(ties.length)} newer transfers; ${count(crossed)} cross${crossed === 1 ? "es" : ""}.`;
}

/** For each subject of the headline. */
const CAPTIONS = {
  flowing(content) {
    const dots = aboutDots(content.picture);
    if (hasHulls(content.picture)) return aboutNets(content.picture, "are cut, and need");
    if (content.now.headline.cross_shard_pct < RARE_PCT)
      return `${dots} Most who pay each other share a cluster: only the red transfers cross.`;
    return `${dots} Red transfers need two-phase commit.${hasNothingToGain(content) ? "" : " Redistribute tries to make them rare."}`;
  },
  last_traffic({ picture, now: { last_traffic: last } }) {
    const [finding, consequence] = FINDINGS[last.verdict](picture, last);
    return `${finding} ${last.newer_ties.length ? newerSentence(last.newer_ties) : consequence}`;
  },
  few: ({ now }) => fewCaption(now.headline.cross_shard_pct > 0),
  ambient: ({ picture }) => `${aboutDots(picture)} ${PURPOSE}`,
  none: ({ picture }) => `${aboutDots(picture)} ${PURPOSE}`,
};

export const fewCaption = (crosses) =>
  crosses
    ? "A red transfer crosses clusters, and needs two-phase commit."
    : "Each of these transfers stays inside one cluster.";

export const oneClusterCaption = (picture) =>
  `${aboutDots(picture)} The bank has one cluster, so no transfer crosses clusters.`;

export function presentCaption(content) {
  const { picture, now } = content;
  return (
    clustersCaption(content) ||
    (picture.clusters.length === 1 ? oneClusterCaption(picture) : CAPTIONS[now.headline.of](content))
  );
}

export function presentFacts({ picture, now }) {
  if (picture.clusters.length === 1 || now.headline.of === "flowing") return "";
  return now.needs_trial
    ? "Redistribute first sends trial transfers of 0"
    : "Redistribute plans for the recent transfers";
}
