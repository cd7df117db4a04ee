/** The site's own addresses. Behind a proxy, they all begin with a prefix, so no script may write a path from "/". */

/** @param {string} path without a slash at its start, such as `accounts/7/` or `?follow=…` */
export const sitePath = (path = "") => (globalThis.document?.body?.dataset?.root ?? "/") + path;
