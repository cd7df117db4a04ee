/** The moves that an exercise allows. consensus/sandbox/referee.py enforces the same rule. */

const DELIVERIES = ["deliver", "accept", "learn"];
const IMPLIED = { lost: "drop", crash: "restart" };
/** A menu of so few offers needs no "More". */
const SHORT_MENU = 6;

export function isAllowed(move, { allowed = [], one }) {
  const words = move.split(" ");
  const implied = IMPLIED[words.at(-1)];
  if (allowed.length === 0) return true;
  if (implied && !allowed.includes(implied)) return false;
  return [...allowed, ...(one ? DELIVERIES : [])].some((kind) => `${move} `.startsWith(`${kind} `));
}

export const allowsTransfers = ({ allowed = [] }) =>
  allowed.length === 0 || allowed.some((kind) => kind.startsWith("pay"));

export function allowedOffers(offers, setup) {
  const kept = offers.filter(({ move }) => isAllowed(move, setup));
  const showsAll = kept.length < offers.length && (kept.length <= SHORT_MENU || kept.every(({ isRare }) => isRare));
  return showsAll ? kept.map((offer) => ({ ...offer, isRare: false })) : kept;
}
