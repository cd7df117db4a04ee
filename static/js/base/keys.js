/** Reads a key as a shortcut, in any keyboard layout. */

/** What a US keyboard has at these places, without and with Shift. */
const SIGNS = { Comma: ",<", Period: ".>", Slash: "/?", BracketLeft: "[{", BracketRight: "]}" };
/** Many layouts have these behind AltGr, which Windows reports as Ctrl and Alt, or behind a Mac's Option. */
const THIRD_LEVEL = ["[", "]", "/", "?"];
const OTHER_SCRIPT = /^[^\p{ASCII}\p{Script=Latin}]/u;
/** The key of every event while an input method, such as one for Korean, is on. */
const COMPOSED = "Process";

const usKeyAt = ({ code, shiftKey }) => SIGNS[code]?.[Number(shiftKey)] ?? /^Key(.)$/.exec(code)?.[1].toLowerCase();

/**
 * The character that was typed, in lower case, or the name of a key such as "Escape". A layout without Latin letters
 * counts as the US layout, which is printed on the same keys. Empty for a chord, which belongs to the browser.
 */
export function shortcutOf(event) {
  // A form that the browser fills in sends events without a key.
  const { key = "", ctrlKey, altKey, metaKey } = event;
  if (metaKey) return "";
  if (altKey) return THIRD_LEVEL.includes(key) && key !== usKeyAt(event) ? key : "";
  if (ctrlKey) return "";
  if (OTHER_SCRIPT.test(key) || key === COMPOSED) return usKeyAt(event) ?? key;
  return key.length === 1 ? key.toLowerCase() : key;
}
