/** Copies a link, and says so. */

import { toast } from "./toasts.js";

export async function copyLink(link, what, tone = "good") {
  try {
    await navigator.clipboard.writeText(link);
    toast(`${what} is in the clipboard.`, tone);
  } catch {
    // Plain HTTP has no clipboard, and neither has a frame of another site.
    prompt(`${what}:`, link);
  }
}
