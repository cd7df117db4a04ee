/**
 * Takes the place of static/js/sandbox/engine.js. What a page opens with was answered by the build; all else goes to
 * the same Python function in a worker, which loads while the story plays.
 */

import { attribute, find, show, text } from "bank/base/dom.js";
import { jsonOf, parseJson } from "bank/base/json.js";
import { followNewBuild, greetNewBuild } from "./renewal.js";

/** A story that plays has the network and the processor to itself for so long, unless the visitor acts. */
const HEAD_START_MS = 2_000;

const keyOf = (request) =>
  JSON.stringify(
    Object.entries(request)
      .filter(([, value]) => value !== undefined && value !== false && value !== "")
      .sort(),
  );

export class PythonWorker {
  /** @param {{engine: number, numpy: number}} bytes of what it downloads at once, and for the planner */
  constructor(address, bytes) {
    Object.assign(this, { address, bytes, needsNumpy: false, status: find("[data-loading]") });
    /** The requests without an answer, in the order in which the worker gives them. */
    this.waiting = [];
  }

  start() {
    if (this.worker) return;
    if (!globalThis.WebAssembly) return this.#fail("This browser has no WebAssembly, so stories only play");
    this.worker = new Worker(this.address, { type: "module" });
    this.worker.addEventListener("message", ({ data }) => this.#onMessage(data));
    this.worker.addEventListener("error", ({ message }) =>
      this.#fail(`The engine did not load${message ? `: ${message}` : ""}`),
    );
    this.#showProgress(0);
  }

  ask(request) {
    this.needsNumpy ||= Boolean(request.steps || request.moves?.includes("learn"));
    return this.#send(request.steps ? { toStep: JSON.stringify(request) } : JSON.stringify(request));
  }

  /** @param {(share: number) => void} onProgress */
  mark(request, onProgress) {
    return this.#send({ toMark: JSON.stringify(request) }, onProgress);
  }

  #send(message, onProgress) {
    return new Promise((resolve, reject) => {
      this.waiting.push({ resolve, reject, onProgress });
      this.start();
      this.worker?.postMessage(message);
      if (this.status.dataset.loading === "loading") this.#showProgress();
    });
  }

  #onMessage({ loaded, marked, isReady, failure, answer, error }) {
    if (loaded) this.#showProgress(loaded / (this.bytes.engine + this.needsNumpy * this.bytes.numpy));
    else if (marked) this.waiting[0].onProgress(marked);
    else if (isReady) this.#show("ready", "");
    else if (failure) this.#fail(`The engine did not load: ${failure}`);
    else if (error) this.waiting.shift().reject(new Error(error));
    else this.waiting.shift().resolve(parseJson(answer));
  }

  #showProgress(share = this.share) {
    this.share = share;
    find("progress", this.status).value = share;
    this.#show("loading", share < 1 ? "Loading the engine" : "Starting the engine");
    // Not in the text, which a screen reader would repeat at every change.
    attribute(find("span", this.status), "data-done", share < 1 && `${Math.floor(100 * share)} %`);
  }

  /** The next request starts another worker. */
  async #fail(reason) {
    const failed = this.worker;
    failed?.terminate();
    const advice = failed && (await followNewBuild(this.waiting.length > 0));
    Object.assign(this, { worker: null, needsNumpy: false });
    for (const { reject } of this.waiting.splice(0)) reject(new Error(advice || reason.replace(/\.?$/, ".")));
    this.#show("failed", advice || (failed ? "No engine. A move tries again." : "No WebAssembly: watch only"));
  }

  #show(state, words) {
    attribute(this.status, "data-loading", state);
    attribute(this.status, "data-awaited", this.waiting.length > 0 && "");
    text(find("span", this.status), words);
    show(this.status, state !== "ready");
  }
}

/** A page has one, whichever routes of the site it stands for. */
let python = null;

export function engineAt() {
  const { root, worker, bytes, prepared } = JSON.parse(find("#engine").textContent);
  const files = new Map(prepared.map(([request, file]) => [keyOf(request), file]));
  python ??= new PythonWorker(root + worker, bytes);
  const stage = find("#stage");
  greetNewBuild();
  const load = () => python.status.dataset.loading || python.start();
  for (const type of ["pointerdown", "keydown"]) stage?.addEventListener(type, load);
  return async (request) => {
    const file = request.apart ?? files.get(keyOf(request));
    if (!file) return python.ask(request);
    const response = await fetch(root + file);
    if (!response.ok) throw new Error((await followNewBuild()) || `the server answered ${response.status}`);
    const answer = await jsonOf(response);
    for (const [further, itsFile] of answer.prepared ?? []) files.set(keyOf(further), itsFile);
    if (request.apart) return answer; // the beats are still to come
    if (stage) setTimeout(() => setTimeout(load, stage.hasAttribute("data-playing") ? HEAD_START_MS : 0));
    return answer;
  };
}
