// Users with ids, so that all requests of a session reach one build.

import { randomUser } from "../traffic.js";
import { runSessions } from "./sessions.js";

runSessions(randomUser);
