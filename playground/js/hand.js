/** Starts the partitioner by hand. FM needs NumPy, which is not here, so it cannot go on from a visitor's own moves. */

import { findAll } from "bank/base/dom.js";
import { start } from "bank/pages/byhand.js";

const actions = {};
const page = start({ actions });
const { turn } = actions;
page.turnEnds = "Back to FM’s moves";
actions.turn = () => (page.own ? location.reload() : turn());
for (const button of findAll("#stage [data-do]")) button.addEventListener("click", actions[button.dataset.do]);
