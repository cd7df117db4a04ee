/**
 * Colours and layout for the shard map and the heat maps. A cell's heat is its number of accesses. The shard
 * map tints each cluster's colour by heat. The heat maps use the Cividis colour scale.
 */

/** Nine colours of the Cividis scale (Nuñez, Anderton and Renslow 2018). */
const CIVIDIS = [
  [0, 34, 78], [18, 53, 112], [59, 73, 108], [87, 93, 109], [112, 113, 115],
  [138, 134, 120], [165, 156, 116], [195, 179, 105], [254, 232, 56],
];

/** A colour of the scale for a `fraction` from 0 to 1, as [red, green, blue]. */
export function cividis(fraction) {
  const position = Math.min(1, Math.max(0, fraction)) * (CIVIDIS.length - 1);
  const low = Math.floor(position);
  const high = Math.min(CIVIDIS.length - 1, low + 1);
  return CIVIDIS[low].map((value, i) => Math.round(value + (CIVIDIS[high][i] - value) * (position - low)));
}

/** Scale an access count logarithmically: 0 for no accesses, 1 for `maxHeat`. */
export function logScale(heat, maxHeat) {
  return heat > 0 && maxHeat > 0 ? Math.log1p(heat) / Math.log1p(maxHeat) : 0;
}

/** Blend a colour with the background. A `strength` of 0 is close to the background, and 1 is the full colour. */
export function tinted([red, green, blue], background, strength) {
  const weight = 0.22 + 0.78 * strength;
  return [red, green, blue].map((value, i) => Math.round(background[i] + (value - background[i]) * weight));
}

/** "rgb(1, 2, 3)" → [1, 2, 3] */
export const channels = (colour) => colour.match(/[\d.]+/g).slice(0, 3).map(Number);

/** Columns and rows of a map of `count` cells at an aspect ratio of about 10:6. */
export function gridShape(count) {
  const columns = Math.max(1, Math.ceil(Math.sqrt((count * 10) / 6)));
  return { columns, rows: Math.ceil(count / columns) };
}
