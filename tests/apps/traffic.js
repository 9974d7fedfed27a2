// The arguments, the pace and the output of the JavaScript clients.

import { setTimeout as sleep } from "node:timers/promises";

export const url = process.argv[2];
export const timeout = 20_000;
const rate = Number(process.argv[3]);

/** Prints how an action ended, and returns whether it succeeded. */
export async function action(name, perform) {
  try {
    await perform();
    console.log(`ok ${name}`);
    return true;
  } catch (error) {
    console.log(`lost ${name}: ${error.message.split("\n")[0]}`);
    return false;
  }
}

/** Starts visits at an even pace, however long the earlier ones take. */
export async function run(visit, requestsPerVisit) {
  let due = performance.now();
  for (;;) {
    visit();
    const now = performance.now();
    // After a stall, the client catches up with at most a second of visits.
    due = Math.max(due + (1000 * requestsPerVisit) / rate, now - 1000);
    if (due > now) await sleep(due - now);
  }
}

/** The header of one of 5,000 users. */
export function randomUser() {
  return { "x-user-id": `user-${Math.floor(Math.random() * 5000)}` };
}
