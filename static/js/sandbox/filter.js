/** Finds the cards of Learn that fit some words or a whole question, and ranks them. It does not touch the DOM. */

/** Lunr's own stop words lack these, which only frame a question. */
const FRAMING = ["need", "needs", "happen", "happens", "mean", "means", "work", "works"];
/** The cards use either word for the same thing. Both are stems. */
const SYNONYMS = new Map([["quorum", "major"]]);
const BOOSTS = { title: 2, answers: 2, about: 1, chapter: 0.5 };
/** A story explains what an exercise asks for. */
const STORY_BOOST = 1.3;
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
  const stemOf = (word) => {
    const stem = String(lunr.stemmer(new lunr.Token(word)));
    return SYNONYMS.get(stem) ?? stem;
  };
  const stemsOf = (text) => wordsOf(text).filter(isTelling).map(stemOf);
  const texts = cards.flatMap((card) => Object.keys(BOOSTS).map((field) => card[field]));
  const vocabulary = [...new Set(wordsOf(texts.join()))];
  const index = lunr((builder) => {
    builder.pipeline.reset();
    builder.searchPipeline.reset();
    builder.b(0); // a story that answers more questions is no worse an answer to each
    for (const [field, boost] of Object.entries(BOOSTS))
      builder.field(field, { boost, extractor: ({ card }) => stemsOf(String(card[field])) });
    cards.forEach((card, id) => builder.add({ id, card }, { boost: card.isStory ? STORY_BOOST : 1 }));
  });

  return (query) => {
    const words = wordsOf(query).filter(isTelling);
    if (words.length === 0) return undefined;
    // A word that no card has may be one that is still being typed.
    const wanted = words.map((word) => {
      const isKnown = stemOf(word) in index.invertedIndex;
      return (isKnown ? [word] : vocabulary.filter((whole) => whole.startsWith(word))).map(stemOf);
    });
    const hitsIn = (stems) => wanted.filter((forms) => forms.some((stem) => stems.includes(stem))).length;
    const bestOf = (answers) =>
      answers.reduce((best, answer) => (hitsIn(stemsOf(answer)) > hitsIn(stemsOf(best)) ? answer : best), "");
    const terms = [...new Set(wanted.flat())];
    const results = terms.length > 0 ? index.query((each) => each.term(terms)) : [];
    const fits = ({ score, matchData }) =>
      score >= SHARE_MIN * results[0].score || hitsIn(Object.keys(matchData.metadata)) === wanted.length;
    return new Map(results.filter(fits).map(({ ref }) => [cards[ref], bestOf(cards[ref].answers)]));
  };
}
