/** Tests the list of a recording's transactions: its REST query, its URL parameters and its headings. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { addressWith } from "../../static/js/base/query.js";
import { queryOf, titleOf } from "../../static/js/panels/recordedlist.js";

test("the filters in the page URL become a REST query", () => {
  assert.equal(String(queryOf({ outcome: "", account: "", ambient: "" })), "limit=50");
  // `ambient: "0"` hides background traffic. The second argument is the pagination cursor.
  const fullQuery = queryOf({ outcome: "aborted", account: "21", ambient: "0" }, 400);
  assert.equal(String(fullQuery), "limit=50&outcome=aborted&account=21&ambient=false&before=400");
  assert.equal(String(queryOf({ outcome: "", account: "", ambient: "" }, 0)), "limit=50&before=0");
});

test("addressWith() sets or removes the given URL parameters and keeps the others", (context) => {
  globalThis.location = { href: "http://bank/recordings/r/?t=5&tx=old&account=7", search: "" };
  context.after(() => delete globalThis.location);
  assert.equal(addressWith({ tx: "new" }).search, "?t=5&tx=new&account=7");
  assert.equal(addressWith({ tx: "", account: "" }).search, "?t=5");
});

test("a transfer's title names its two accounts; any other transaction's title names its id", () => {
  // `parties` is the number of accounts involved.
  const row = { id: "ab-1", from: 1001, to: 7, amt: 2500, parties: 2, outcome: "committed" };
  assert.equal(titleOf(row), "2,500 from account 1001 to 7: committed");
  assert.equal(titleOf({ ...row, parties: 12 }), "Transaction ab-1: committed");
  assert.equal(titleOf({ ...row, from: 0, parties: 1, outcome: "unknown" }),
    "Transaction ab-1: its outcome was not recorded");
});
