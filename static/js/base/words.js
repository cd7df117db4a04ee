/**
 * Translates codes, such as the reason for an abort, into text from sentences.json. consensus/trace/words.py is the
 * same code in Python.
 */

let descriptions = {};
let explanations = {};

/** @param {{words: Record<string, string>, explained?: Record<string, string>}} sentences the parsed sentences.json */
export const useSentences = ({ words, explained = {} }) => {
  descriptions = words;
  explanations = explained;
};

/** A code's description, for use after a colon ("aborted: …"). An unknown code is returned as it is. */
export const inWords = (code) => (Object.hasOwn(descriptions, code) ? descriptions[code] : code);

/** A sentence, without its full stop, that explains why a transaction gets this code. Returns "" if there is none. */
export const explain = (code) => (Object.hasOwn(explanations, code) ? explanations[code] : "");
