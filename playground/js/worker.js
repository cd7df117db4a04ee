/** Runs the sandbox's engine in Pyodide: a request as JSON in, its answer out. It lies beside the files that it loads. */

import { info } from "pyodide/pyodide-lock.json";

/** A download that brings nothing for so long has failed. */
const STALLED_MS = 30_000;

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
  const response = await fetch(`${name}.packed`, { signal: stalled.signal });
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
  const pyodide = await loadPyodide({ createPyodideModule, indexURL: "./", lockFileContents: { info, packages: {} } });
  pyodide.unpackArchive(packages, "zip");
  return pyodide.runPython(`
from consensus.simulation.sandbox.play import play_json

def answer(request, on_progress=None):
    if on_progress is None:
        return play_json(request).decode()
    from consensus.course.mark.page import mark_json
    return mark_json(request, on_progress).decode()

answer`);
}

const started = start().then(
  (play) => {
    postMessage({ isReady: true });
    return play;
  },
  (error) => postMessage({ failure: error.message }),
);

addEventListener("message", async ({ data }) => {
  const play = await started;
  if (!play) return;
  try {
    const onProgress = (done, total) => postMessage({ marked: done / total });
    postMessage({ answer: data.toMark ? play(data.toMark, onProgress) : play(data) });
  } catch (error) {
    // The last line of Python's traceback.
    postMessage({ error: error.message.trim().split("\n").at(-1) });
  }
});
