/** Starts the sandbox's page. It has no connection to the live bank, so the shell leaves its keys and its mark to it. */

import { attribute, find, text } from "../base/dom.js";
import { present } from "../shell/frame.js";
import { startKeyboard } from "../shell/keyboard.js";
import { engineAt } from "../sandbox/engine.js";
import { SandboxPage } from "../sandbox/page.js";

const root = find("#stage");
text(find("[data-live=mode]"), "SANDBOX");
attribute(find("#live"), "data-link", "sandbox");
find("#live").hidden = false;
startKeyboard({ present: () => present(), close: () => present(false), keys: () => find("#keys").showModal() });
new SandboxPage(root, engineAt(root.dataset.engine), JSON.parse(find("#shelf").textContent)).open();
