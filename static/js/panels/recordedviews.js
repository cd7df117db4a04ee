/** The views that only a recording has: its map and its transfers. Each is loaded when it is first shown. */

import { find, show } from "../base/dom.js";
import { fetchJson } from "../base/rest.js";
import { sitePath } from "../base/site.js";
import { toast } from "../shell/toasts.js";

async function startMap({ store }, root, isShown) {
  const tales = await fetchJson(sitePath(`shards/recorded/${document.body.dataset.replay.split("/").at(-2)}/tales`));
  const { MomentMap } = await import("bank/panels/momentmap.js");
  const stageCaption = find("[data-caption]", root);
  const map = new MomentMap(root, store, tales);
  store.subscribe((view) => {
    root.toggleAttribute("data-mapped", isShown());
    show(stageCaption, !isShown());
    show(map.caption, isShown());
    if (isShown()) map.update(view);
  });
  store.wake();
}

async function startTransfers(shell) {
  const { RecordedList } = await import("bank/panels/recordedlist.js");
  await new RecordedList(shell, document.body.dataset.replay.replace(/^\/api\//, "")).open();
}

/** @param {() => string} shownView */
export function startRecordedViews(shell, root, shownView) {
  const starts = {
    map: () => startMap(shell, root, () => shownView() === "map"),
    transfers: () => startTransfers(shell),
  };
  shell.store.subscribe(() => {
    const start = "replayReady" in document.body.dataset && starts[shownView()];
    if (!start) return;
    delete starts[shownView()];
    start().catch((error) => toast(`The recording cannot be read: ${error.message}`, "bad"));
  });
}
