import assert from "node:assert/strict";
import { test } from "node:test";

import { restoreFields, changedFields } from "../../static/js/parts/drafts.js";

globalThis.Event ??= class {};

/** As much of a form as is asked for. */
function form(action, ...fields) {
  const elements = fields.map((field) => ({ type: "text", defaultValue: "", value: "", dispatchEvent() {}, ...field }));
  return { elements, getAttribute: () => action };
}

const options = (...chosen) => ["a", "b", "c"].map((value) => ({ value, selected: chosen.includes(value), defaultSelected: value === "a" }));
const transfer = (sender, memo, urgent, to) => form("/transactions/",
  { name: "csrfmiddlewaretoken", type: "hidden", defaultValue: "", value: "secret" },
  { name: "sender", value: sender }, { name: "memo", defaultValue: "as it was", value: memo },
  { name: "token", type: "password", value: "secret" },
  { name: "urgent", type: "checkbox", checked: urgent, defaultChecked: false }, { name: "to", type: "select-one", options: options(to) });

test("what was typed comes back in a new copy of the form, and nothing secret is kept", () => {
  const rows = changedFields([transfer("1001", "as it was", true, "c")]);
  assert.ok(!JSON.stringify(rows).includes("secret"));
  assert.deepEqual(rows.map(([, , name]) => name), ["sender", "urgent", "to"]);
  const fresh = transfer("", "as it was", false, "a");
  assert.equal(restoreFields([form("/heal/"), fresh], rows), 3);
  const [, sender, memo, , urgent, to] = fresh.elements;
  assert.deepEqual([sender.value, memo.value, urgent.checked], ["1001", "as it was", true]);
  assert.deepEqual(to.options.filter(({ selected }) => selected).map(({ value }) => value), ["c"]);
});

test("a form that is no longer there is left out", () => {
  assert.equal(restoreFields([form("/lab/", { name: "seed" })], changedFields([transfer("1001", "", false, "a")])), 0);
});
