/** Reads and polls the site's REST API, authenticated by the page's session cookie. */

/** The JSON at a path below /api/; throws the site's error on failure. */
export async function read(path) {
  const response = await fetch(`/api/${path}`, { headers: { accept: "application/json" } });
  const body = await response.json();
  if (!response.ok) throw new Error(body.detail ?? `the site answered ${response.status}`);
  return body;
}

/**
 * Call `step` every `intervalMs`, without overlap, while the page is visible. It stops when `step` returns false.
 * @param {() => Promise<boolean|void>} step
 * @param {(error: Error) => void} onError called with each failure; polling continues
 */
export function repeat(step, intervalMs, onError) {
  let timer = 0;
  async function poll() {
    let shouldContinue = true;
    if (!document.hidden) {
      try {
        shouldContinue = (await step()) !== false;
      } catch (error) {
        onError(error);
      }
    }
    if (shouldContinue) timer = setTimeout(poll, intervalMs);
  }
  poll();
  return () => clearTimeout(timer);
}
