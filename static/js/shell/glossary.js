/** Finds the glossary's terms in a text. It does not touch the DOM; terms.js shows the definitions. */

/**
 * @param {{terms: Record<string, string>, marked: Record<string, string>}} glossary
 *   `marked` maps each word or phrase to look for to its glossary term
 * @returns {(text: string) => ({text: string} | {text: string, term: string})[]} a function that splits a text
 *   into pieces; the pieces that are glossary terms have `term` set
 */
export function termFinder({ marked }) {
  // Longest first, so that a whole phrase matches rather than only its first word.
  const phrases = Object.keys(marked).sort((a, b) => b.length - a.length);
  const escaped = phrases.map((phrase) => phrase.replace(/[.*+?^${}()|[\]\\]/g, "\\$&"));
  const pattern = new RegExp(`(?<![\\w-])(${escaped.join("|")})(?![\\w-])`, "gi");
  return (text) => {
    const pieces = [];
    let position = 0;
    for (const match of text.matchAll(pattern)) {
      if (match.index > position) pieces.push({ text: text.slice(position, match.index) });
      pieces.push({ text: match[0], term: marked[match[0].toLowerCase()] });
      position = match.index + match[0].length;
    }
    if (position < text.length) pieces.push({ text: text.slice(position) });
    return pieces;
  };
}
