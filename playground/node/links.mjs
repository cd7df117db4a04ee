/** Reads and writes a sandbox's links with the site's own script. Each item of the input is a fragment, or its fields. */

import { readFileSync } from "node:fs";
import { linkText, parseLink } from "../../static/js/sandbox/link.js";

const items = JSON.parse(readFileSync(0, "utf8"));
console.log(JSON.stringify(items.map((item) => (typeof item === "string" ? parseLink(item) : linkText(item)))));
