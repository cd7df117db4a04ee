/** The script of a saved web page of One value. */

import { start as startWith } from "../../stage/standalone.js";
import { oneValueOf } from "./blackboard.js";

export const start = (root, beats) => startWith(root, beats, oneValueOf);
