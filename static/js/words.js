/** Words for the codes that outcomes, refusals and events carry; twin of consensus/trace/words.py over the same sentences.json. */

let table = {};
let explanations = {};

/** @param {{words: Record<string, string>, explained?: Record<string, string>}} sentences the parsed sentences.json */
export const useSentences = ({ words, explained = {} }) => {
  table = words;
  explanations = explained;
};

/** A code's description, for use after a colon ("aborted: …"); other text is unchanged. */
export const inWords = (code) => (Object.hasOwn(table, code) ? table[code] : code);

/** Why a transaction ends with a code, in a sentence without its full stop; "" if there is none. */
export const explain = (code) => (Object.hasOwn(explanations, code) ? explanations[code] : "");
