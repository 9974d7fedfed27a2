// Sessions of the stock client, which polls first, upgrades to a WebSocket, and keeps no cookie.

import { setTimeout as sleep } from "node:timers/promises";
import { io } from "socket.io-client";
import { action, run, timeout, url } from "../traffic.js";

const REQUESTS_PER_SESSION = 5;

async function talk(socket) {
  for (let sent = 0; sent < 3; sent++) {
    await socket.timeout(timeout).emitWithAck("message", "Hello.");
    await sleep(500);
  }
}

function session(headers, agent) {
  const socket = io(url, { agent, forceNew: true, reconnection: false, extraHeaders: { origin: url, ...headers } });
  return new Promise((resolve, reject) => {
    socket.on("connect", () => talk(socket).then(resolve, reject));
    socket.on("connect_error", reject);
    socket.on("disconnect", (reason) => reject(new Error(reason)));
  }).finally(() => socket.close());
}

/** Starts sessions, each with the headers that `identify` returns, and with the agent of `connect`. */
export function runSessions(identify, connect) {
  run(() => action("session", () => session(identify(), connect?.())), REQUESTS_PER_SESSION);
}
