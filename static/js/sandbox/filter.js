/** Finds the cards of Learn that fit some words or a whole question, and ranks them. It does not touch the DOM. */

/** Lunr's own stop words lack these, which only frame a question. */
const FRAMING = ["need", "needs", "happen", "happens", "mean", "means", "work", "works"];
/** Each pair of words means the same. The cards have the second, and may lack the first. */
const SYNONYMS = [
  ["quorum", "majority"],
  ["failover", "election"],
  ["rebalance", "resharding"],
  ["rebalancing", "resharding"],
  ["redistribution", "resharding"],
];
/** What may still be missing from a form of a word that no card has, as from "loggi". */
const ENDINGS = ["ing", "ed", "es", "ion", "ity"].flatMap((ending) => [...ending].map((_, cut) => ending.slice(cut)));
const BOOSTS = { title: 2, answers: 2, about: 1, chapter: 0.5 };
/** A story explains what an exercise asks for. */
const STORY_BOOST = 1.3;
/** The word as it stands counts for more than those that it may become. */
const COMPLETION_BOOST = 0.5;
/** A card that lacks one of the words needs this share of the best card's score. */
const SHARE_MIN = 0.6;

/** Lunr would drop the letters outside ASCII at a word's ends. */
const wordsOf = (text) => text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [];

/**
 * @param {Function} lunr the library
 * @param {{title: string, about: string, chapter: string, answers: string[], isStory: boolean}[]} cards
 * @returns {(query: string) => Map<object, string> | undefined} The cards that fit, the best first, each with the one of
 *   its `answers` that fits best, if any does. Nothing for a query without a telling word.
 */
export function searchIn(lunr, cards) {
  const isTelling = (word) => lunr.stopWordFilter(word) && !FRAMING.includes(word);
  const rootOf = (word) => String(lunr.stemmer(new lunr.Token(word)));
  const synonyms = new Map(SYNONYMS.map((pair) => pair.map(rootOf)));
  const stemOf = (word) => synonyms.get(rootOf(word)) ?? rootOf(word);
  const stemsOf = (text) => wordsOf(text).filter(isTelling).map(stemOf);
  const texts = cards.flatMap((card) => Object.keys(BOOSTS).map((field) => card[field]));
  const vocabulary = [...new Set(wordsOf([texts, SYNONYMS].join()))];
  const index = lunr((builder) => {
    builder.pipeline.reset();
    builder.searchPipeline.reset();
    builder.b(0); // a story that answers more questions is no worse an answer to each
    for (const [field, boost] of Object.entries(BOOSTS))
      builder.field(field, { boost, extractor: ({ card }) => stemsOf(String(card[field])) });
    cards.forEach((card, id) => builder.add({ id, card }, { boost: card.isStory ? STORY_BOOST : 1 }));
  });

  const completionsOf = (word) => [
    word,
    ...vocabulary.filter((whole) => whole.startsWith(word)),
    ...ENDINGS.map((ending) => word + ending),
  ];

  return (query) => {
    const words = wordsOf(query).filter(isTelling);
    if (words.length === 0) return undefined;
    // The last word may still be being typed, and one that no card has may be cut short.
    const wanted = words.map((word, place) => {
      const isWhole = place < words.length - 1 && stemOf(word) in index.invertedIndex;
      return (isWhole ? [word] : completionsOf(word)).map(stemOf);
    });
    const hitsIn = (stems) => wanted.filter((forms) => forms.some((stem) => stems.includes(stem))).length;
    const bestOf = (answers) =>
      answers.reduce((best, answer) => (hitsIn(stemsOf(answer)) > hitsIn(stemsOf(best)) ? answer : best), "");
    const typed = words.map(stemOf);
    const results = index.query((each) => {
      for (const term of new Set(wanted.flat()))
        each.term(term, { boost: typed.includes(term) ? 1 : COMPLETION_BOOST });
    });
    const fits = ({ score, matchData }) =>
      score >= SHARE_MIN * results[0].score || hitsIn(Object.keys(matchData.metadata)) === wanted.length;
    return new Map(results.filter(fits).map(({ ref }) => [cards[ref], bestOf(cards[ref].answers)]));
  };
}
