// Users with ids, who send the hash of a query, and its text only after a miss. The stable build learns every query first,
// as it would have in production.

import { createHash, randomInt } from "node:crypto";
import { action, randomUser, run, timeout, url } from "../traffic.js";

const queries = Array.from({ length: 60 }, (_, number) => `query Page${number} { products(first: 100) { name } }`);

async function post(user, body) {
  const response = await fetch(`${url}/graphql`, {
    method: "POST",
    headers: { ...user, "content-type": "application/json" },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(timeout),
  });
  return response.json();
}

async function call(query) {
  const user = randomUser();
  const sha256Hash = createHash("sha256").update(query).digest("hex");
  const extensions = { persistedQuery: { version: 1, sha256Hash } };
  let result = await post(user, { extensions });
  if (result.errors?.[0].message === "PersistedQueryNotFound") result = await post(user, { query, extensions });
  if (result.errors) throw new Error(result.errors[0].message);
}

for (const query of queries) await call(query);
run(() => action("products", () => call(queries[randomInt(queries.length)])), 1);
