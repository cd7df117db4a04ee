/**
 * A sandbox's link. All of it is in the URL's fragment, so that it opens wherever a sandbox is served
 * (docs/reference/sandbox.md has the format).
 *
 * @typedef {object} Link
 * @property {string[]} moves those of the branch that is shown, at its beat `at`; `tried` has the other branches
 * @property {Record<number, string>} captions by beat of the branch `told`; likewise `questions`
 * @property {string} [damage] a sentence about the fields that could not be read, if there are any
 */

import { mendedFields } from "./mend.js";

const WORDS = [
  "exercise",
  "one",
  "map",
  "story",
  "bank",
  "rule",
  "variant",
  "title",
  "task",
  "about",
  "reenacts",
  "kept",
];
const OF_EXERCISE = ["start", "allowed", "goal"];
const LISTS = ["moves", "told", "tried", ...OF_EXERCISE];
/** The fields that hold a person's sentences, whose punctuation is part of them. */
const PROSE = ["title", "task", "about", "say", "ask", "why"];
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

const shortened = (text) => text.slice(0, TEXT_MAX);

function byBeat(values, parse) {
  const found = values.map((value) => ON_BEAT.exec(value)).filter(Boolean);
  return Object.fromEntries(found.map(([, beat, text]) => [beat, parse(text)]));
}

/** "Does it commit?|*Yes|No" */
function parseQuestion(text) {
  const [ask, ...choices] = shortened(text)
    .split("|")
    .map((part) => part.trim())
    .filter(Boolean);
  return {
    ask: ask ?? "",
    choices: choices.map((choice) => choice.replace(/^\*/, "")),
    answer: choices.findIndex((choice) => choice.startsWith("*")),
  };
}

/** The reasons are a field of their own, "3:Why yes.|Why no.", which a question need not have. */
function questionsIn(fields) {
  const questions = byBeat(fields.getAll("ask"), parseQuestion);
  const reasons = byBeat(fields.getAll("why"), (text) => text.split("|").map(shortened));
  for (const [beat, question] of Object.entries(questions))
    question.why = reasons[beat] ? question.choices.map((_, index) => reasons[beat][index] ?? "") : [];
  return questions;
}

const questionText = ({ ask, choices, answer }) =>
  [ask, ...choices.map((choice, index) => (index === answer ? `*${choice}` : choice))].join("|");

function isReadable([name, value]) {
  if (name === "at") return BEAT.test(value);
  if (["say", "ask", "why"].includes(name)) return ON_BEAT.test(value);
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
    ...Object.fromEntries(WORDS.filter((name) => fields.get(name)).map((name) => [name, shortened(fields.get(name))])),
    ...Object.fromEntries(
      OF_EXERCISE.filter((name) => fields.get(name)).map((name) => [name, listOf(fields.get(name))]),
    ),
    ...(fields.get("variant") && { variant: shortened(fields.getAll("variant").join()) }),
    moves: listOf(fields.get("moves")),
    told: listOf(fields.get("told")),
    tried: fields.getAll("tried").map(listOf),
    at: beatOf(fields.get("at")),
    captions: byBeat(fields.getAll("say"), shortened),
    questions: questionsIn(fields),
  };
}

export function linkText({ moves, told, tried = [], at, captions = {}, questions = {}, ...link }) {
  const fields = new URLSearchParams([
    ...[...WORDS, ...OF_EXERCISE].filter((name) => link[name]).map((name) => [name, link[name]]),
    ...Object.entries({ moves, at, told }).filter(([, value]) => value !== undefined),
    ...tried.map((other) => ["tried", other]),
    ...Object.entries(captions).map(([beat, text]) => ["say", `${beat}:${text}`]),
    ...Object.entries(questions).map(([beat, question]) => ["ask", `${beat}:${questionText(question)}`]),
    ...Object.entries(questions)
      .filter(([, { why }]) => why?.some(Boolean))
      .map(([beat, { why }]) => ["why", `${beat}:${why.join("|")}`]),
  ]);
  return `#${String(fields).replaceAll("%2C", ",").replaceAll("%3A", ":")}`;
}
