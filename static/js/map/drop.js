/** A file of transfers that is dropped on the map, or chosen, is replayed (templates/partials/map_drop.html). */

import { attribute, find, text } from "../base/dom.js";
import { fileSizeError } from "../shell/filesize.js";
import { toast } from "../shell/toasts.js";

export function startDrop(root) {
  const field = find("#map-drop [type=file]", root);
  if (!field) return;
  const veil = find(".map-veil", root);
  const cover = (words) => {
    text(veil, words);
    attribute(root, "data-veiled", words ? "" : null);
  };
  const send = () => {
    const [file] = field.files;
    const error = fileSizeError(file, Number(field.dataset.most));
    cover(file && !error ? `Reading ${file.name}…` : "");
    if (error) toast(error, "bad");
    else if (file) field.form.submit();
  };
  field.addEventListener("change", send);
  root.addEventListener("dragover", (event) => {
    if (!event.dataTransfer.types.includes("Files")) return;
    event.preventDefault();
    cover("Drop a file of transfers, and watch a private bank group its accounts.");
  });
  root.addEventListener("dragleave", ({ relatedTarget }) => root.contains(relatedTarget) || cover(""));
  root.addEventListener("drop", (event) => {
    event.preventDefault();
    field.files = event.dataTransfer.files;
    send();
  });
  // The browser keeps the page as it was for its button Back.
  addEventListener("pageshow", () => {
    field.value = "";
    cover("");
  });
}
