/** Runs wasm/pack.py in Pyodide. Its input names the checkout, the wheels, and the engine's folder. */

import { readFileSync } from "node:fs";
import { loadPyodide } from "pyodide";

const { project, wheels, out } = JSON.parse(readFileSync(0, "utf8"));
const pyodide = await loadPyodide({ env: { PYTHONDONTWRITEBYTECODE: "1", NUMBA_DISABLE_JIT: "1" } });
pyodide.mountNodeFS("/project", project);
pyodide.mountNodeFS("/out", out);
for (const wheel of wheels) pyodide.unpackArchive(new Uint8Array(readFileSync(wheel)), "zip", { extractDir: "/wheel" });
try {
  pyodide.runPython(
    "import sys; sys.path += ['/project/playground/wasm', '/project', '/wheel']; import pack; pack.main()",
  );
} catch (error) {
  // Node would print a line of Pyodide's source first, which is a megabyte long.
  console.error(error.message);
  process.exitCode = 1;
}
