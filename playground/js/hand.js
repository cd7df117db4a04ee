/** Starts the partitioner by hand and its keys, as main.js does on a site. */

import { find } from "bank/base/dom.js";
import { start } from "bank/pages/byhand.js";
import { present } from "bank/shell/frame.js";
import { startKeyboard } from "bank/shell/keyboard.js";

startKeyboard({ present: () => present(), close: () => present(false), keys: () => find("#keys").showModal() });
start();
