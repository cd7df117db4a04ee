/** Starts the partitioner by hand, as main.js does on a site. */

import { start } from "bank/pages/byhand.js";

start();
