/** The script of a saved web page of a small map. */

import { start as startWith } from "../../stage/standalone.js";
import { smallMapOf } from "./smallmap.js";

export const start = (root, beats) => startWith(root, beats, smallMapOf);
