/** Unsent input in a form is saved, and restored in a new copy of the form. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { restoreFields, changedFields } from "../../static/js/shell/drafts.js";

globalThis.Event ??= class {};

/** A stand-in for a form element, with only the properties that drafts.js uses. */
function fakeForm(action, ...fields) {
  const elements = fields.map((field) => ({ type: "text", defaultValue: "", value: "", dispatchEvent() {}, ...field }));
  return { elements, getAttribute: () => action };
}

const selectOptions = (...selectedValues) => ["a", "b", "c"]
  .map((value) => ({ value, selected: selectedValues.includes(value), defaultSelected: value === "a" }));
const transferForm = (sender, memo, urgent, to) => fakeForm("/transactions/",
  { name: "csrfmiddlewaretoken", type: "hidden", defaultValue: "", value: "secret" },
  { name: "sender", value: sender }, { name: "memo", defaultValue: "as it was", value: memo },
  { name: "token", type: "password", value: "secret" },
  { name: "urgent", type: "checkbox", checked: urgent, defaultChecked: false },
  { name: "to", type: "select-one", options: selectOptions(to) });

test("changed fields are restored in a new copy of the form, and secrets are not saved", () => {
  const savedFields = changedFields([transferForm("1001", "as it was", true, "c")]);
  assert.ok(!JSON.stringify(savedFields).includes("secret"));
  assert.deepEqual(savedFields.map(([, , name]) => name), ["sender", "urgent", "to"]);
  const freshForm = transferForm("", "as it was", false, "a");
  assert.equal(restoreFields([fakeForm("/heal/"), freshForm], savedFields), 3);
  const [, sender, memo, , urgent, to] = freshForm.elements;
  assert.deepEqual([sender.value, memo.value, urgent.checked], ["1001", "as it was", true]);
  assert.deepEqual(to.options.filter(({ selected }) => selected).map(({ value }) => value), ["c"]);
});

test("nothing is restored if the form is no longer on the page", () => {
  assert.equal(restoreFields([fakeForm("/lab/", { name: "seed" })], changedFields([transferForm("1001", "", false, "a")])), 0);
});
