/** The moves that an exercise allows. consensus/sandbox/referee.py enforces the same rule. */

const DELIVERIES = ["deliver", "accept", "learn"];
const IMPLIED = { lost: "drop", crash: "restart" };
/** A menu of so few offers needs no "More". */
const SHORT_MENU = 6;
/** The moves that are not made on a node. */
const MADE_ON = {
  "a link": ["cut", "mend", "slow"],
  "a message": ["deliver", "hold", "drop", "double"],
  "an account": ["move", "unlock"],
  "the +": ["pay"],
};

export function isAllowed(move, { allowed = [], one }) {
  const words = move.split(" ");
  const implied = IMPLIED[words.at(-1)];
  if (allowed.length === 0) return true;
  if (implied && !allowed.includes(implied)) return false;
  return [...allowed, ...(one ? DELIVERIES : [])].some((kind) => `${move} `.startsWith(`${kind} `));
}

export const allowsTransfers = ({ allowed = [] }) =>
  allowed.length === 0 || allowed.some((kind) => kind.startsWith("pay"));

/** What an exercise invites to click, in words. In a picture without links, their moves are offered by the nodes. */
export function thingsToClick({ allowed }, hasLinks) {
  const kinds = allowed.length > 0 ? allowed.map((move) => move.split(" ")[0]) : ["kill", "cut", "deliver"];
  const things = kinds
    .map((kind) => Object.keys(MADE_ON).find((thing) => MADE_ON[thing].includes(kind)) ?? "a node")
    .map((thing) => (thing === "a link" && !hasLinks ? "a node" : thing));
  return new Intl.ListFormat("en-GB", { type: "disjunction" }).format(new Set(things));
}

export function allowedOffers(offers, setup) {
  const kept = offers.filter(({ move }) => isAllowed(move, setup));
  const showsAll = kept.length < offers.length && (kept.length <= SHORT_MENU || kept.every(({ isRare }) => isRare));
  return showsAll ? kept.map((offer) => ({ ...offer, isRare: false })) : kept;
}
