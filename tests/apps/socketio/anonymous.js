// Users without ids, so that ombre takes each request of a session for a new user.

import { runSessions } from "./sessions.js";

runSessions(() => ({}));
