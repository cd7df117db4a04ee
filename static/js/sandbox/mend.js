/** Undoes what mail programs, chats and course systems do to the fragment of a link. */

/** As HTML writes it, once or several times. */
const ESCAPED_AMPERSAND = /&(?:(?:amp|(?:#|%23)(?:0*38|x0*26))(?:;|%3B))+/gi;
const TRACKING_FIELD = /[?&](?:utm_\w+|mc_[ce]id|fbclid|gclid)=[^&]*/g;
/** Of the sentence or the brackets in which the link stood. */
const CLOSING_PUNCTUATION = /[^\p{L}\p{N}]+$/u;
const ELLIPSIS = /(?:…|\.\.\.)\W*$/;

/** Unlike `decodeURIComponent`, this accepts an escape that was cut in two. */
const decoded = (text) => new URLSearchParams(`text=${text.replace(/[&+]/g, encodeURIComponent)}`).get("text");

/** Either the whole fragment was escaped, or only its percent signs, which shows at the bars of a question. */
const isEscapedAgain = (text) =>
  text.includes("=") ? /&ask=[^&]*%257C/i.test(text) && !/%7C|\|/i.test(text) : /%(25)*3D/i.test(text);

/** A name, a number or a list of moves has no plus, no percent sign, no line break and no punctuation at its end. */
const mendedCode = (value) =>
  decoded(value)
    .replaceAll("+", " ")
    .replace(/[\r\n\u00ad\u200b]/g, "")
    .replace(CLOSING_PUNCTUATION, "");

/**
 * @param {string[]} prose the names of the fields whose values may be any text, and so stay as they are
 * @returns {{fields: URLSearchParams, isCut: boolean}} `isCut` if the link was shortened to an ellipsis
 */
export function mendedFields(fragment, prose) {
  let text = fragment.replace(/^#/, "");
  while (isEscapedAgain(text)) text = decoded(text);
  // A single word is an anchor in the page, such as that of "Skip to content".
  if (/^[\w-]*$/.test(text)) text = "";
  const given = [...new URLSearchParams(text.replace(ESCAPED_AMPERSAND, "&").replace(TRACKING_FIELD, ""))].map(
    ([name, value]) => [name.replace(/\s/g, ""), value],
  );
  return {
    fields: new URLSearchParams(given.map(([name, value]) => [name, prose.includes(name) ? value : mendedCode(value)])),
    isCut: given.some(([name, value]) => !prose.includes(name) && ELLIPSIS.test(value)),
  };
}
