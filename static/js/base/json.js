/**
 * Parses JSON without rounding whole numbers. A balance may reach 2^62, but a Number is exact only up to 2^53, so a
 * larger one becomes a BigInt. It can be compared with a Number, and formatted by `count`, but not added to one.
 */

/** Timestamps in microseconds have 16 digits too, but begin with a lower one. Written out, digits are found twice as fast. */
const MAY_BE_INEXACT = new RegExp(`${"\\d".repeat(16)}(?<=[:,[]\\s*-?(9\\d{15}|\\d{17}))`);
const INTEGER = /^-?\d+$/;

// Without this, JSON.stringify throws. A browser that gives a reviver the source text also has rawJSON.
BigInt.prototype.toJSON = function toJSON() {
  return JSON.rawJSON(String(this));
};

function exact(_, value, context) {
  const isRounded = typeof value === "number" && !Number.isSafeInteger(value) && INTEGER.test(context?.source);
  return isRounded ? BigInt(context.source) : value;
}

export const parseJson = (text) => JSON.parse(text, MAY_BE_INEXACT.test(text) ? exact : undefined);

export const jsonOf = async (response) => parseJson(await response.text());
