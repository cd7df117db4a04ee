/** An account's number as a link to its page. */

import { make } from "../base/dom.js";

export const accountLink = (account) =>
  make("a", { class: "account", href: `/accounts/${account}/` }, String(account));
