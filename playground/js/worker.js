/** Runs the sandbox's engine in Pyodide: a request as JSON in, its answer out. It lies beside the files that it loads. */

import { info } from "pyodide/pyodide-lock.json";

/** A download that brings nothing for so long has failed. */
const STALLED_MS = 30_000;

const fetchFile = fetch;
let loaded = 0;

/** The files are compressed by the build, because not every web server would do it. */
async function download(name) {
  const stalled = new AbortController();
  let timer = 0;
  const expectMore = () => {
    clearTimeout(timer);
    timer = setTimeout(() => stalled.abort(), STALLED_MS);
  };
  const counter = new TransformStream({
    transform(chunk, controller) {
      expectMore();
      postMessage({ loaded: (loaded += chunk.length) });
      controller.enqueue(chunk);
    },
  });
  expectMore();
  const response = await fetchFile(`${name}.packed`, { signal: stalled.signal });
  if (!response.ok) throw new Error(`the server answered ${response.status}`);
  const stream = response.body.pipeThrough(counter).pipeThrough(new DecompressionStream("gzip"));
  try {
    return await new Response(stream).arrayBuffer();
  } catch (cause) {
    throw new Error(stalled.signal.aborted ? "the download has stalled" : "the download broke off", { cause });
  } finally {
    clearTimeout(timer);
  }
}

async function start() {
  const [{ loadPyodide }, { default: createPyodideModule }, wasm, library, packages] = await Promise.all([
    import("./pyodide.js"),
    import("./pyodide.asm.js"),
    ...["pyodide.asm.wasm", "library.zip", "packages.zip"].map(download),
  ]);
  // Pyodide would wait for ever.
  if (!WebAssembly.validate(wasm)) throw new Error("this browser's WebAssembly is too old");
  // It fetches these two itself, and from now on can fetch nothing else.
  const headers = { "Content-Type": "application/wasm" };
  globalThis.fetch = async (url) => new Response(String(url).endsWith(".wasm") ? wasm : library, { headers });
  const options = { indexURL: "./", lockFileContents: { info, packages: {} }, env: { NUMBA_DISABLE_JIT: "1" } };
  const pyodide = await loadPyodide({ createPyodideModule, ...options });
  pyodide.unpackArchive(packages, "zip");
  pyodide.runPython(`
from consensus.sandbox.play import play_json

def play(request):
    return play_json(request).decode()

def mark(request, on_progress):
    from consensus.course.mark.page import mark_json
    return mark_json(request, on_progress).decode()

def step(request):
    from consensus.redistribution.partitioner.stepped import steps_json
    return steps_json(request).decode()`);
  return pyodide;
}

/** Announces the end of a download. After a failure, the page ends this worker. */
const announced = (loading) =>
  loading.then(
    (result) => {
      postMessage({ isReady: true });
      return result;
    },
    (error) => new Promise(() => postMessage({ failure: error.message })),
  );

const started = announced(start());
let numpy = null;

/** On a small map, the planner makes the move `learn`, which any answer to an exercise there may have. */
const mayPlan = (request) =>
  request.toStep || (request.toMark ? /"map":"\w/.test(request.toMark) : request.includes('"learn"'));

async function loadNumpy(pyodide) {
  pyodide.unpackArchive(await download("numpy.zip"), "zip");
  pyodide.runPython("import importlib; importlib.invalidate_caches()");
}

async function answerTo(request) {
  const { toMark, toStep } = request;
  const pyodide = await started;
  const call = (name, ...given) => pyodide.globals.get(name)(...given);
  if (mayPlan(request)) await (numpy ??= announced(loadNumpy(pyodide)));
  if (toMark) return call("mark", toMark, (done, total) => postMessage({ marked: done / total }));
  return toStep ? call("step", toStep) : call("play", request);
}

/** The answers leave in the order of the requests. */
let turns = Promise.resolve();
addEventListener("message", ({ data }) => {
  turns = turns
    .then(() => answerTo(data))
    .then(
      (answer) => postMessage({ answer }),
      // The last line of Python's traceback.
      (error) => postMessage({ error: error.message.trim().split("\n").at(-1).replace("ValueError: ", "") }),
    );
});
