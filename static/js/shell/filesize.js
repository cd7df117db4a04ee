/** File fields with `data-bytes-max`: an oversized file is rejected before upload. */

import { findAll } from "../base/dom.js";

const MIB = 2 ** 20;

/** The error message for a file larger than `maxBytes` bytes, or "" if the file is small enough. */
export function fileSizeError(file, maxBytes) {
  if (!file || file.size <= maxBytes) return "";
  const sizeMib = file.size / MIB;
  return `${file.name} is ${sizeMib.toFixed(sizeMib < 10 ? 2 : 0)} MB; choose one of at most ${(maxBytes / MIB).toFixed(1)} MB.`;
}

function validateSize(field) {
  field.setCustomValidity(fileSizeError(field.files[0], Number(field.dataset.bytesMax)));
  if (field.validationMessage && field.files.length) field.reportValidity();
}

if (globalThis.document) {
  for (const field of findAll("input[type=file][data-bytes-max]")) {
    field.addEventListener("change", () => validateSize(field));
    // After Back, the browser may have restored a chosen file.
    validateSize(field);
  }
}
