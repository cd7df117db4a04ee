/** Makes htmx morph what it swaps. Templates say `outerMorph` for `outerHTML`, which htmx does not leave to others. */

import { morph } from "../base/morph.js";

export function startSwaps() {
  globalThis.htmx?.defineExtension("morph", {
    isInlineSwap: (style) => style === "outerMorph",
    handleSwap(style, target, fragment) {
      if (style === "outerMorph") morph(target, fragment.children, "outerHTML");
      else morph(target, fragment.childNodes);
      return true;
    },
  });
}
