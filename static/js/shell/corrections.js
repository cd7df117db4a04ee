/**
 * A form's errors describe what was sent, so they come into view, and go once the visitor corrects it. An error is an
 * alert of the class `errors`, inside its form or with the form's id in `data-form`. If its id is a field's with `_error`,
 * it is that field's.
 */

import { findAll } from "../base/dom.js";
import { isFromUser } from "./pending.js";

const ALERT = ".errors[role=alert]";

/** The fields that had an error of their own. */
const corrected = new WeakSet();

/** Another field's error stays, unless the edited one had none: it may then be the other half of a bad pair. */
function dropErrorsOf(field) {
  const { form } = field;
  const errors = [...findAll(ALERT, form), ...findAll(`${ALERT}[data-form="${form.getAttribute("id")}"]`)];
  const errorOf = ({ id }) => errors.find((error) => error.id === `${id}_error`);
  if (errorOf(field)) corrected.add(field);
  const isKept = (other) => other !== field && corrected.has(field) && errorOf(other);
  const kept = [...form.elements].filter(isKept).map(errorOf);
  for (const other of form.elements) if (!isKept(other)) other.removeAttribute("aria-invalid");
  // They are not removed, because styles arrange some pages by them, which would jump under the visitor's hands.
  for (const error of errors.filter((each) => !kept.includes(each))) {
    error.replaceChildren();
    error.hidden = true;
  }
}

/** On a phone, a refused form may be far below the top of the page that comes back. */
const reveal = (part) =>
  findAll(ALERT, part)
    .find((error) => error.textContent && error.offsetParent)
    ?.scrollIntoView({ block: "nearest" });

export function startCorrections() {
  reveal(document);
  document.addEventListener("htmx:after:swap", (event) => {
    const { target } = event.detail.ctx;
    if (isFromUser(event) && target instanceof Element) reveal(target);
  });
  document.addEventListener("input", ({ target }) => target.form && dropErrorsOf(target), { capture: true });
}
