/**
 * Turns a trace event into a sentence, using the templates in sentences.json. Each kind of event has templates for up
 * to three levels of detail (`LEVELS`). consensus/trace/narrate.py is the same code in Python.
 */

import { VERBS } from "../base/declared.js";
import { isZero } from "./fold/tx.js";

const PLACEHOLDER = /\{(\w+)\}/g;
const NODE_ID = /\bn(\d+)\b/g;
/** The event fields that hold lists, each with the prefix to print before an element. Any other array is a ballot. */
const LIST_PREFIXES = { accounts: "", again: "", has: "", quorum: "n" };
const LIST_MAX = 8;
/** The id of a redistribution plan is shortened to this many characters. */
const PLAN_CHARS = 8;
/** "plain" is brief, "course" adds an explanation, and "paper" adds a citation. */
export const LEVELS = ["plain", "course", "paper"];
/** Templates of the other levels include the plain sentence through this placeholder. */
const PLAIN_FIELD = "plain";
const ONE_DECIMAL_FIELDS = new Set(["ms", "since_ms"]);

/**
 * @param {object} sentences the parsed sentences.json
 * @returns {(event: object, level?: string) => string | null} null for a kind without a sentence
 */
export function narrator(sentences) {
  return (event, level = "plain") => {
    const templates = sentences.kinds[event.k];
    if (!templates) return event.k in VERBS ? `n${event.n} ${VERBS[event.k]}` : null;
    const fields = templateFields(event);
    const render = (variants) => {
      const variant = variants.find((candidate) => applies(candidate, fields));
      return variant
        ? variant.text.replace(PLACEHOLDER, (_, name) => formatField(sentences.words, name, fields[name]))
        : null;
    };
    const plain = render(templates.plain);
    if (level === "plain" || plain === null) return plain;
    fields[PLAIN_FIELD] = plain;
    return render(templates[level] ?? []) ?? plain;
  };
}

/** Returns a test of whether an event belongs in event lists. The kinds in `sentences.steps` are too frequent to list. */
export function notability(sentences) {
  const frequentKinds = new Set(sentences.steps);
  return (event) => (event.k in sentences.kinds || event.k in VERBS) && !frequentKinds.has(event.k);
}

/** Replace node ids such as "n3" in a sentence with node names. Only nodes of external programs have names. */
export function withNodeNames(text, view) {
  const names = Object.assign({}, ...Object.values(view.clusters).map((cluster) => cluster.names ?? {}));
  return text && text.replace(NODE_ID, (word, id) => names[id] ?? word);
}

/** A copy of the event with the extra fields that some templates need. */
function templateFields(event) {
  // A ballot `b` is [round, node].
  if (event.k === "paxos.ballot") return { ...event, own: event.b[1] === event.n };
  if (event.k === "tx.lock" || event.k === "tx.apply") return { ...event, zero: isZero(event.tx) };
  if (event.k === "ctl") return { ...event, target: event.args?.node, scenario: event.args?.scenario };
  return { ...event };
}

/** Whether a template variant applies: the fields in its `if` match, and those in its `has` are not empty. */
function applies(variant, fields) {
  for (const [name, value] of Object.entries(variant.if ?? {})) {
    if (fields[name] !== value) return false;
  }
  return (variant.has ?? []).every((name) => !isEmpty(fields[name]));
}

function isEmpty(value) {
  return value === undefined || value === null || value === "" || value === 0 || value?.length === 0;
}

function formatField(labels, name, value) {
  if (ONE_DECIMAL_FIELDS.has(name)) return value.toFixed(1);
  if (name in LIST_PREFIXES) {
    const more = value.length > LIST_MAX ? ` and ${value.length - LIST_MAX} more` : "";
    return value.slice(0, LIST_MAX).map((part) => `${LIST_PREFIXES[name]}${part}`).join(", ") + more;
  }
  if (name === "bulk" || name === "paid") return value.toLocaleString("en-US");
  if (name === "plan") return value.slice(0, PLAN_CHARS);
  if (name === PLAIN_FIELD) return value;
  if (Array.isArray(value)) return `(${value.join(", n")})`;
  const text = String(value);
  return labels[text] ?? text;
}
