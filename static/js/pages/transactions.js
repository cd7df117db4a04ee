/** The Transactions page. This starts the preview under the transfer form; the rest of the page needs only htmx. */

import { startTransfer } from "../panels/transfer.js";

/** @param {{store: import("../feed/store.js").Store}} shell */
export function start({ store }) {
  const updatePreview = startTransfer();
  store.subscribe((view) => {
    if (view.run) updatePreview(view);
  });
}
