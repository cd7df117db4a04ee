/**
 * A sandbox's link. All of it is in the URL's fragment, so that it opens wherever a sandbox is served
 * (docs/howto/sandbox.md has the format).
 *
 * @typedef {object} Link
 * @property {string[]} moves those of the branch that is shown, at its beat `at`; `tried` has the other branches
 * @property {Record<number, string>} captions by beat of the branch `told`; likewise `questions`
 * @property {string} [damage] a sentence about the fields that could not be read, if there are any
 */

import { mendedFields } from "./mend.js";

const WORDS = ["one", "story", "bank", "rule", "title", "about", "reenacts", "kept"];
const LISTS = ["moves", "told", "tried"];
/** The fields that hold a person's sentences, whose punctuation is part of them. */
const PROSE = ["title", "about", "say", "ask"];
const BEAT = /^(\d+|end)$/;
const ON_BEAT = /^(\d{1,3}):(.+)$/s;
const TEXT_MAX = 300;

const listOf = (text) =>
  text
    ?.split(",")
    .map((move) => move.trim())
    .filter(Boolean);

function beatOf(text) {
  if (!BEAT.test(text)) return undefined;
  return text === "end" ? text : Number(text);
}

function byBeat(values, parse) {
  const found = values.map((value) => ON_BEAT.exec(value)).filter(Boolean);
  return Object.fromEntries(found.map(([, beat, text]) => [beat, parse(text.slice(0, TEXT_MAX))]));
}

/** "Does it commit?|*Yes|No" */
export function parseQuestion(text) {
  const [ask, ...choices] = text
    .split("|")
    .map((part) => part.trim())
    .filter(Boolean);
  return {
    ask: ask ?? "",
    choices: choices.map((choice) => choice.replace(/^\*/, "")),
    answer: choices.findIndex((choice) => choice.startsWith("*")),
  };
}

const questionText = ({ ask, choices, answer }) =>
  [ask, ...choices.map((choice, index) => (index === answer ? `*${choice}` : choice))].join("|");

function isReadable([name, value]) {
  if (name === "at") return BEAT.test(value);
  if (name === "say" || name === "ask") return ON_BEAT.test(value);
  return LISTS.includes(name) || (WORDS.includes(name) && (value !== "" || PROSE.includes(name)));
}

function damageIn(fields, isCut) {
  if (isCut) return "This link is damaged: its end was cut off.";
  const unread = [...fields].find((field) => !isReadable(field));
  return unread && `This link is damaged: “${unread.filter(Boolean).join("=").slice(0, 40)}” was left out.`;
}

export function parseLink(fragment) {
  const { fields, isCut } = mendedFields(fragment, PROSE);
  const damage = damageIn(fields, isCut);
  return {
    ...(damage && { damage }),
    ...Object.fromEntries(
      WORDS.filter((name) => fields.get(name)).map((name) => [name, fields.get(name).slice(0, TEXT_MAX)]),
    ),
    moves: listOf(fields.get("moves")),
    told: listOf(fields.get("told")),
    tried: fields.getAll("tried").map(listOf),
    at: beatOf(fields.get("at")),
    captions: byBeat(fields.getAll("say"), String),
    questions: byBeat(fields.getAll("ask"), parseQuestion),
  };
}

export function linkText({ moves, told, tried = [], at, captions = {}, questions = {}, ...link }) {
  const fields = new URLSearchParams([
    ...WORDS.filter((name) => link[name]).map((name) => [name, link[name]]),
    ...Object.entries({ moves, at, told }).filter(([, value]) => value !== undefined),
    ...tried.map((other) => ["tried", other]),
    ...Object.entries(captions).map(([beat, text]) => ["say", `${beat}:${text}`]),
    ...Object.entries(questions).map(([beat, question]) => ["ask", `${beat}:${questionText(question)}`]),
  ]);
  return `#${String(fields).replaceAll("%2C", ",").replaceAll("%3A", ":")}`;
}
