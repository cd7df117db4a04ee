/** Saves beats as one HTML file that plays them offline, in a window or an iframe of any size. */

import { find, findAll, make } from "../base/dom.js";
import { inlineFonts } from "../base/screenshot.js";

const STYLES = ["tokens", "base", "stage"];
const IMPORT = /from ?"(\.{1,2}\/[^"]+)"/g;

async function fetchText(url) {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`the site answered ${response.status}`);
  return response.text();
}

/** Add a module and those that it imports to `imports`, as data URLs. Returns its name there. */
async function inlineModule(url, imports) {
  const name = `saved${url.pathname}`;
  if (name in imports) return name;
  imports[name] = "";
  let source = await fetchText(url);
  for (const [statement, path] of source.matchAll(IMPORT))
    source = source.replace(statement, `from "${await inlineModule(new URL(path, url), imports)}"`);
  imports[name] = `data:text/javascript,${encodeURIComponent(source)}`;
  return name;
}

/** The bar of the stage `root` without what belongs to the page, and the icons that it uses. */
async function markupOf(root) {
  const bar = find(".stage-bar", root).cloneNode(true);
  for (const part of findAll(":scope > :not([data-caption], [data-beat])", bar)) part.remove();
  for (const use of findAll("use", bar)) use.setAttribute("href", use.getAttribute("href").replace(/.*#/, "#"));
  const icons = (await fetchText(document.body.dataset.icons)).replace("<svg", "<svg hidden");
  return `<main class="stage" id="stage"><div class="stage-picture" data-picture></div>${bar.outerHTML}</main>${icons}`;
}

/** What the beats are about: their first request, or else their first sentence. */
export const titleOf = (beats) =>
  beats.map(({ scene }) => scene?.requests?.[0]?.text).find(Boolean) ?? beats[0].caption.split(/[.:] /)[0];

export const fileNameOf = (title) =>
  title
    .toLowerCase()
    .match(/[\p{L}\d]+/gu)
    ?.slice(0, 10)
    .join("-") ?? "paxos-bank";

export function download(blob, name) {
  const link = make("a", { href: URL.createObjectURL(blob), download: name });
  link.click();
  URL.revokeObjectURL(link.href);
}

/** @param {string} entry the module, relative to this one, whose `start(root, beats)` plays the beats */
export async function save(root, beats, entry = "./standalone.js", ownStyles = [], title = titleOf(beats)) {
  const imports = {};
  const main = await inlineModule(new URL(entry, import.meta.url), imports);
  const styles = await Promise.all(
    [...STYLES, ...ownStyles].map((name) => fetchText(new URL(`../../css/${name}.css`, import.meta.url))),
  );
  const css = [
    ...styles.map((style) => style.replace(/@font-face ?\{.*?\}/s, "")),
    ...(await inlineFonts()),
    "body{height:100dvh;min-height:0}",
  ].join("\n");
  const json = (value) => JSON.stringify(value).replaceAll("<", "\\u003c");
  const parser = await inlineModule(new URL("../base/json.js", import.meta.url), imports);
  const played = beats.map((beat) => ({ ...beat, scene: beat.scene && { ...beat.scene, canAdd: false } }));
  const html = [
    '<!DOCTYPE html><html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">',
    `${make("title", {}, `${title} · Paxos Bank`).outerHTML}<style>${css}</style><script type="importmap">${json({ imports })}</script></head>`,
    `<body data-icons="">${await markupOf(root)}<script type="module">import { start } from "${main}"; import { parseJson } from "${parser}";`,
    `start(document.querySelector("#stage"), parseJson(${json(JSON.stringify(played))}));</script></body></html>`,
  ].join("\n");
  download(new Blob([html], { type: "text/html" }), `${fileNameOf(title)}.html`);
}
