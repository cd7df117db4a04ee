/** A new build has other files than the one that an open page came from. The page's link holds all that it shows. */

import { find } from "bank/base/dom.js";
import { toast } from "bank/shell/toasts.js";

const ANSWER_MS = 5_000;

const filesOf = (page) => find("#engine", page)?.textContent;

async function isReplaced() {
  try {
    const response = await fetch(location.pathname, { cache: "reload", signal: AbortSignal.timeout(ANSWER_MS) });
    const files = filesOf(new DOMParser().parseFromString(await response.text(), "text/html"));
    return Boolean(files) && files !== filesOf(document);
  } catch {
    // The server cannot be reached, which the caller is about to report.
    return false;
  }
}

/**
 * To be called when a file is missing. If the server has a new build, this loads it and never returns.
 * @returns {Promise<string>} advice for the visitor, if there is any
 */
export async function followNewBuild(isMoveLost = false) {
  if (!(await isReplaced())) return "";
  // Caches that disagree about the build must not make the page reload for ever.
  if (performance.getEntriesByType("navigation")[0]?.type === "reload")
    return "The playground was updated. Reload the page.";
  history.replaceState({ isMoveLost }, "");
  location.reload();
  return new Promise(() => {});
}

export function greetNewBuild() {
  if (!history.state?.isMoveLost) return;
  history.replaceState(null, "");
  toast("The playground was updated. Please make your move again.");
}
