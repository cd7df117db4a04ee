/** Keeps elements equal to marks (marks.js). */

import { attribute, svg } from "../base/dom.js";

const drawn = new WeakMap();

/** The mark that an element was last drawn from. */
export const markOf = (element) => drawn.get(element);

/** Make the children of `parent` equal to `marks`, keeping the elements whose keys remain. */
export function patch(parent, marks) {
  if (typeof marks[0] === "string") {
    if (parent.textContent !== marks[0]) parent.textContent = marks[0];
    return;
  }
  const keys = new Set(marks.map(({ key }) => key));
  const elements = new Map();
  for (const child of [...parent.children]) {
    if (keys.has(drawn.get(child).key)) elements.set(drawn.get(child).key, child);
    else child.remove();
  }
  for (const [index, mark] of marks.entries()) {
    const element = elements.get(mark.key) ?? svg(mark.tag);
    setAttributes(element, mark);
    patch(element, mark.children);
    if (parent.children[index] !== element) parent.insertBefore(element, parent.children[index] ?? null);
  }
}

function setAttributes(element, mark) {
  const old = drawn.get(element)?.attributes ?? {};
  for (const name of Object.keys({ ...old, ...mark.attributes })) {
    const value = mark.attributes[name] ?? null;
    if (value === (old[name] ?? null)) continue;
    if (name === "place") element.style.transform = value;
    else attribute(element, name, value);
  }
  drawn.set(element, mark);
}
