import assert from "node:assert/strict";
import { test } from "node:test";

import { shortcutOf } from "../../static/js/base/keys.js";

const PRESSES = [
  ["Russian, at the full stop", "ю", "Period", "", "."],
  ["Russian, at the comma", "б", "Comma", "", ","],
  ["Russian, its own full stop", ".", "Slash", "", "."],
  ["Greek", "π", "KeyP", "", "p"],
  ["Arabic, the question mark", "؟", "Slash", "shift", "?"],
  ["Hindi, a vowel sign", "ु", "KeyG", "", "g"],
  ["a Korean input method", "Process", "KeyL", "", "l"],
  ["German, AltGr on Windows", "[", "Digit8", "ctrl alt", "["],
  ["German, Option on a Mac", "]", "Digit6", "alt", "]"],
  ["French, the full stop", ".", "Comma", "shift", "."],
  ["Dvorak", "p", "KeyR", "", "p"],
  ["Turkish, a Latin letter", "ç", "Period", "", "ç"],
  ["Caps Lock", "G", "KeyG", "", "g"],
  ["a named key", "PageDown", "PageDown", "", "PageDown"],
  ["printing, in Russian", "з", "KeyP", "ctrl", ""],
  ["the browser's Back, on a Mac", "[", "BracketLeft", "meta", ""],
  ["the browser's Back", "ArrowLeft", "ArrowLeft", "alt", ""],
  ["Alt with a US bracket", "[", "BracketLeft", "alt", ""],
];

for (const [name, key, code, held, expected] of PRESSES) {
  test(`${name}: ${key} is read as "${expected}"`, () => {
    const modifiers = ["shift", "ctrl", "alt", "meta"].map((modifier) => [`${modifier}Key`, held.includes(modifier)]);
    assert.equal(shortcutOf({ key, code, ...Object.fromEntries(modifiers) }), expected);
  });
}
