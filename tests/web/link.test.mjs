import assert from "node:assert/strict";
import { test } from "node:test";

import { linkText, parseLink } from "../../static/js/sandbox/link.js";

const PLAIN = "bank=2x3&moves=pay+1+1-6+5,3,move+3.4+2&at=5";
const TOLD = linkText({
  title: "Q&amp;A, 100 % (really).",
  moves: ["kill 1"],
  captions: { 1: "Wait for it..." },
  questions: { 2: { ask: "1 + 1?", choices: ["2", "%20"], answer: 0, why: ["", "100 % no."] } },
}).slice(1);

const ON_THE_WAY = {
  "HTML's ampersands": (text) => text.replaceAll("&", "&amp;"),
  "HTML's ampersands, twice": (text) => text.replaceAll("&", "&amp;amp;"),
  "numbered ampersands": (text) => text.replaceAll("&", "&#038;"),
  "ampersands whose semicolon is escaped": (text) => text.replaceAll("&", "&amp%3B"),
  "escaping as a whole": encodeURIComponent,
  "escaping as a whole, twice": (text) => encodeURIComponent(encodeURIComponent(text)),
  "escaped percent signs": encodeURI,
  "a newsletter's fields": (text) => `${text}?utm_source=course&utm_medium=mail`,
};

for (const [name, change] of Object.entries(ON_THE_WAY)) {
  test(`a link survives ${name}`, () => {
    for (const text of [PLAIN, TOLD]) assert.deepEqual(parseLink(`#${change(text)}`), parseLink(`#${text}`));
  });
}

test("a link survives the punctuation after it, whichever field is its last", () => {
  for (const text of [PLAIN, "story=one-round", "one=5&at=end", "bank=2x3", "moves=kill+1,3", "rule=majority-accepts&kept=1"])
    for (const end of [".", ",", ").", "%3E", "%22", "]", "!", "?", ";", "%E2%80%9D", "%20", "/", "%E3%80%82"])
      assert.deepEqual(parseLink(`#${text}${end}`), parseLink(`#${text}`), text + end);
});

test("moves survive escaped pluses and a broken line", () => {
  for (const text of [PLAIN.replaceAll("+", "%2B"), PLAIN.replace("ov", "o%0D%0Av").replace("1-6", "1-%0A6")])
    assert.deepEqual(parseLink(`#${text}`), parseLink(`#${PLAIN}`));
});

test("a teacher's words keep their punctuation and their escapes", () => {
  const { title, captions, questions, damage } = parseLink(`#${TOLD}`);
  assert.deepEqual(
    [title, captions[1], questions[2].choices, damage],
    ["Q&amp;A, 100 % (really).", "Wait for it...", ["2", "%20"], undefined],
  );
});

test("each reason stays with its choice, and a question needs none", () => {
  const whyIn = (text) => parseLink(`#${text}`).questions[2].why;
  const long = "x".repeat(200);
  assert.deepEqual(whyIn(TOLD), ["", "100 % no."]);
  assert.deepEqual(whyIn(`why=2:${long}|${long}&ask=2:Who?|a|*b|c`), [long, long, ""]);
  assert.deepEqual(whyIn("ask=2:Who?|a|*b"), []);
});

test("what cannot be mended is named, and the rest is read", () => {
  for (const field of ["mov", "movs=kill 1", "at=5th", "at", "say=Hello", "story"]) {
    const { bank, damage } = parseLink(`#bank=1x3&${field}`);
    assert.equal(bank, "1x3");
    assert.ok(damage.includes(`“${field}”`), damage);
  }
  assert.match(parseLink("#moves=kill+1,1%E2%80%A6").damage, /cut off/);
  for (const whole of ["", "#", "#main", "#moves=", `#${PLAIN}&`]) assert.equal(parseLink(whole).damage, undefined);
});
