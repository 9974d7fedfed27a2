// Users with ids, who ask for one page.

import { once } from "node:events";
import { get } from "node:http";
import { action, randomUser, run, timeout, url } from "../traffic.js";

async function ask() {
  const request = get(`${url}/cart`, { headers: randomUser(), signal: AbortSignal.timeout(timeout) });
  const [response] = await once(request, "response");
  response.resume();
  if (response.statusCode !== 200) throw new Error(response.statusCode);
}

run(() => action("request", ask), 1);
