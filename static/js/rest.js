/** Fetches and polls REST with the page's session while the page is visible. */

/** The JSON at a path below /api/; throws the site's error on failure. */
export async function read(path) {
  const answer = await fetch(`/api/${path}`, { headers: { accept: "application/json" } });
  const body = await answer.json();
  if (!answer.ok) throw new Error(body.detail ?? `the site answered ${answer.status}`);
  return body;
}

/**
 * Call `step` every `millis`, without overlap, while the page is visible. It stops when `step` returns false.
 * @param {() => Promise<boolean|void>} step
 * @param {(error: Error) => void} failed called with each failure; polling continues
 */
export function repeat(step, millis, failed) {
  let timer = 0;
  async function turn() {
    let goOn = true;
    if (!document.hidden) {
      try {
        goOn = (await step()) !== false;
      } catch (error) {
        failed(error);
      }
    }
    if (goOn) timer = setTimeout(turn, millis);
  }
  turn();
  return () => clearTimeout(timer);
}
