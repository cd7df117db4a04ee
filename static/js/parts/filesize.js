/** File fields with `data-bytes-max`: an oversized file is rejected before upload. */

import { findAll } from "../dom.js";

const MIB = 2 ** 20;

/** The error for a file above `most` bytes; otherwise "". */
export function complaint(file, most) {
  if (!file || file.size <= most) return "";
  const size = file.size / MIB;
  return `${file.name} has ${size.toFixed(size < 10 ? 2 : 0)} MB; choose one of at most ${(most / MIB).toFixed(1)} MB.`;
}

function check(field) {
  field.setCustomValidity(complaint(field.files[0], Number(field.dataset.bytesMax)));
  if (field.validationMessage && field.files.length) field.reportValidity();
}

if (globalThis.document) {
  for (const field of findAll("input[type=file][data-bytes-max]")) {
    field.addEventListener("change", () => check(field));
    // After Back the browser has kept the file.
    check(field);
  }
}
