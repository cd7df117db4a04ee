/** Sets up htmx: which answers it swaps in, and that it morphs through base/morph.js. */

import htmx from "../../vendor/htmx.org/htmx.esm.min.js";
import { morph } from "../base/morph.js";
import { isProxysSignIn } from "../base/rest.js";
import { isErrorStatus } from "./pending.js";

/** The answer to a form may change the fields that it was sent with, but none that was edited since. */
function releaseFields({ sourceElement, sourceEvent }) {
  if (sourceEvent.type !== "submit") return;
  for (const field of sourceElement.elements ?? []) if (field.editedAt <= sourceEvent.timeStamp) delete field.editedAt;
}

export function startSwaps() {
  // With its own history, htmx would load the page again when Back only returns to an earlier fragment of the address.
  Object.assign(htmx.config, { defaultSwap: "innerMorph", defaultTimeout: 0, history: false });
  htmx.registerExtension("swaps", {
    htmx_before_swap(_, { ctx, tasks }) {
      if (isErrorStatus(ctx.response.status) || isProxysSignIn(ctx.response.raw)) return false;
      releaseFields(ctx);
      const address = ctx.hx.replaceurl ?? (ctx.replace && ctx.response.raw.url);
      if (address) history.replaceState(history.state, "", address);
      // htmx leaves only the styles that it does not know to `handle_swap`.
      for (const { swapSpec } of tasks.filter((task) => task.swapSpec.style.endsWith("Morph")))
        Object.assign(swapSpec, { style: "ours", morph: swapSpec.style });
      return true;
    },
    handle_swap(_, target, fragment, { morph: style }) {
      if (style) morph(target, style === "outerMorph" ? fragment.children : fragment.childNodes, style);
      return style && [];
    },
  });
}
