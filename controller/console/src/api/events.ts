// The stream of server-sent events. An event only says what to read again, so a missed one does no harm.
// `EventSource` cannot send the session's key, and hides the keep-alives that show a dead connection.

import { Signal } from "../signal";
import { request } from "./client";

/** The controller sends a keep-alive every 15 s. */
const SILENCE = 35_000;
const RETRY = 1000;

/** The newest change. Without a service, anything may have changed. */
export const change = new Signal<{ service?: string }>({});
/** Since when the stream has been broken. */
export const brokenSince = new Signal<number | undefined>(undefined);

/** Follows the stream until the returned function is called. */
export function followEvents() {
  let connection = new AbortController();
  let retry: number | undefined;
  const close = () => {
    clearTimeout(retry);
    connection.abort();
  };
  const open = async () => {
    close();
    // Browsers have six connections to a host for all tabs, so a hidden tab only polls.
    if (document.hidden) return;
    const { signal } = (connection = new AbortController());
    await read(signal).catch(() => {});
    if (signal.aborted) return;
    brokenSince.value ??= Date.now();
    retry = window.setTimeout(open, RETRY * (0.5 + Math.random()));
  };
  document.addEventListener("visibilitychange", open);
  open();
  return () => {
    document.removeEventListener("visibilitychange", open);
    close();
    brokenSince.value = undefined;
  };
}

async function read(closed: AbortSignal) {
  const silent = new AbortController();
  const inTime = <T>(work: Promise<T>) => {
    const timer = setTimeout(() => silent.abort(), SILENCE);
    return work.finally(() => clearTimeout(timer));
  };
  const response = await inTime(request("events", { signal: AbortSignal.any([closed, silent.signal]) }));
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  brokenSince.value = undefined;
  change.value = {};
  for (let rest = ""; ;) {
    const { done, value } = await inTime(reader.read());
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (line.startsWith("data:")) change.value = { service: JSON.parse(line.slice(5)).service };
    }
  }
}
