// Users without ids or cookies, at 2,000 private addresses.

import { Agent } from "node:http";
import { runSessions } from "./sessions.js";

const pick = (count) => 1 + Math.floor(Math.random() * count);

runSessions(
  () => ({}),
  () => new Agent({ localAddress: `127.1.${pick(8)}.${pick(250)}` }),
);
