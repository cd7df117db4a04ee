/** Sends the request on a route's page, and shows the answer. */

import { attribute, find, findAll, show, text } from "../base/dom.js";
import { parseJson } from "../base/json.js";
import { ask } from "../base/rest.js";
import { sitePath } from "../base/site.js";

const SHOWN_BYTES_MAX = 200_000;
const KEY = "[data-name=Idempotency-Key]";
const quoted = (word) => `'${String(word).replaceAll("'", "'\\''")}'`;

function requestOf(form) {
  let { path } = form.dataset;
  const [query, headers] = [new URLSearchParams(), {}];
  for (const { value, dataset: { name, in: place } } of findAll("[data-in]", form).filter((field) => field.value)) {
    if (place === "path") path = path.replace(`{${name}}`, encodeURIComponent(value));
    else if (place === "header") headers[name] = value;
    else query.set(name, value);
  }
  const file = find("[data-file]", form)?.files[0];
  const body = file ?? find("[data-body]", form)?.value;
  if (body) headers["Content-Type"] = file ? find("[data-type]", form).value : "application/json";
  return { url: `${sitePath(path.slice(1))}${query.size ? `?${query}` : ""}`, method: form.dataset.method, headers, body };
}

const curlOf = ({ url, method, headers, body }, origin) => [
  `curl -X ${method} ${quoted(origin + url)} -H "Authorization: Token $TOKEN"`,
  ...Object.entries(headers).map((header) => `-H ${quoted(header.join(": "))}`),
  ...(body ? [`--data-binary ${quoted(body.name ? `@${body.name}` : body)}`] : []),
].join(" ");

/** A line for each field. It works on the text, as parsing would round large integers. */
export function indented(json) {
  let depth = 0;
  const line = (step) => `\n${"  ".repeat(depth += step)}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\[[^[\]{"]*\]|\{\}|[{}[\],:]/g, (token) => {
    if (token.length > 1) return token;
    if (token === ":") return ": ";
    return "}]".includes(token) ? line(-1) + token : token + line(token === "," ? 0 : 1);
  });
}

async function wordsOf(blob) {
  if (blob.size > SHOWN_BYTES_MAX || !/^text|json/.test(blob.type)) return `${blob.size.toLocaleString("en")} bytes ${blob.type}`;
  return /[/+]json/.test(blob.type) ? indented(await blob.text()) : blob.text();
}

function fieldsOf(json) {
  try {
    return parseJson(json) ?? {};
  } catch {
    return {}; // It is being typed, or is no JSON: there is no transfer to draw.
  }
}

/** A transfer has its card, as on Transactions. Only the `answer` knows its clusters. */
function showTransfer({ body }, words, { id, clusters = [] } = {}) {
  const { sender, receiver, amount } = fieldsOf(body);
  const [card, payment, payer, arrow, payee, finding, play] = findAll("#paid, #paid :is(.payment, span, b, p, a)");
  show(card, Boolean(sender && receiver && amount));
  attribute(payment, "data-across", clusters.length > 1 && "");
  for (const [side, account, cluster] of [[payer, sender, clusters[0]], [payee, receiver, clusters.at(-1)]]) {
    text(side.firstChild, String(account));
    attribute(side, "data-hue", cluster ?? null);
  }
  text(arrow, `pays ${amount}`);
  text(finding, words);
  show(play, clusters.length > 0);
  play.href = sitePath(`transactions/${id}/`);
}

const showCurl = (form) => text(find("[data-curl] code"), curlOf(requestOf(form), form.dataset.origin || location.origin));

function showRequest(form) {
  showCurl(form);
  showTransfer(requestOf(form), "Not sent yet. Change the body below, or send it as it is.");
}

/** Give a route that takes a key a new one, unless the visitor has typed or deleted it. */
function renewKey(form) {
  const field = find(KEY, form);
  if (!field || field.value !== field.defaultValue) return;
  field.defaultValue = crypto.getRandomValues(new Uint32Array(4)).join("-");
  field.value = field.defaultValue;
}

/** Resolves with whether the answer is final. Otherwise the next press repeats the request under its key. */
async function send(form) {
  let isFinal = false;
  const [status, body, link, details, headers] = findAll("#answer :is(.tag, pre, a, details)");
  const say = (textContent, look = "") => Object.assign(status, { textContent, className: `tag ${look}` });
  const request = requestOf(form);
  say("Waiting…");
  showTransfer(request, "Sent.");
  for (const part of [body, link, details]) show(part, false);
  try {
    const response = await ask(request.url, { ...request, headers: { ...request.headers, "X-CSRFToken": form.elements.csrfmiddlewaretoken.value } });
    const blob = await response.blob();
    text(body, await wordsOf(blob));
    text(headers, [...response.headers].map((header) => header.join(": ")).join("\n"));
    URL.revokeObjectURL(link.href);
    link.href = URL.createObjectURL(blob);
    link.download = /filename="(.+?)"/.exec(response.headers.get("Content-Disposition"))?.[1] ?? "answer";
    const answer = fieldsOf(body.textContent);
    const { outcome, clusters, retry } = answer;
    isFinal = response.status < 500 && retry !== "same_key";
    const where = clusters?.length > 1 ? `across clusters ${clusters.join(" and ")}` : `within cluster ${clusters}`;
    const hasRun = outcome === "committed" || outcome === "aborted";
    const took = answer.latency_ms ? `, in ${answer.latency_ms.toFixed(1)}\u00a0ms` : "";
    showTransfer(request, hasRun ? `${outcome} ${where}${took}.` : "See the answer.", hasRun ? answer : {});
    say(`${response.status} ${response.statusText}${outcome ? `: ${outcome}` : ""}`, response.ok ? (outcome && outcome !== "committed" ? "tag-warn" : "tag-good") : "tag-bad");
    for (const part of [link, details]) show(part, true);
  } catch (error) {
    say("No answer", "tag-bad");
    text(body, error.message);
  }
  show(body, true);
  status.scrollIntoView({ block: "nearest" });
  return isFinal;
}

export function start() {
  const form = find("#request");
  if (!form) return;
  renewKey(form);
  showRequest(form);
  form.addEventListener("input", () => {
    renewKey(form);
    showRequest(form);
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const button = find("button", form);
    if (button.ariaDisabled) return;
    button.ariaDisabled = "true";
    if (await send(form)) renewKey(form);
    showCurl(form);
    button.ariaDisabled = null;
  });
}
