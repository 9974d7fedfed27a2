// An answer of the API that stays current: it is read again after events, and from time to time.

import { useEffect, useState } from "preact/hooks";
import { Signal } from "../signal";
import { type ApiError, get } from "./client";
import { change } from "./events";
import type { Answer, Operation } from "./types";

/** The least time between two reads, however many events come. */
const GAP = 500;
const RETRY = 2000;

/** The time of the oldest answer on the screen that cannot be read again. */
export const outdatedSince = new Signal<number | undefined>(undefined);
const outdated = new Map<object, number>();

export interface Resource<T> {
  data?: T;
  error?: ApiError;
}

interface Refresh {
  /** Milliseconds between two reads without an event. */
  every?: number;
  /** Milliseconds between two reads during an outage. */
  retry?: number;
  /** The service whose events matter; `false` for no events. */
  events?: string | false;
}

export function useResource<O extends Operation>(path: string | undefined, refresh: Refresh = {}): Resource<Answer<O>> {
  const [state, setState] = useState<Resource<Answer<O>> & { path?: string }>({});
  useEffect(() => (path ? follow<O>(path, refresh, (now) => setState({ ...now, path })) : undefined), [path]);
  return state.path === path ? state : {};
}

function follow<O extends Operation>(
  path: string,
  { every = 5000, retry = RETRY, events }: Refresh,
  show: (now: Resource<Answer<O>>) => void,
) {
  let current: Resource<Answer<O>> = {};
  let [askedAt, answeredAt, owed, hasEnded] = [0, Date.now(), 0, false];
  /** Undefined during a read. */
  let timer: number | undefined;
  const plan = () => {
    const pause = owed > 0 ? GAP : current.error?.isOutage ? retry : every;
    clearTimeout(timer);
    timer = window.setTimeout(read, askedAt + pause - performance.now());
  };
  const read = async () => {
    [timer, askedAt, owed] = [undefined, performance.now(), owed - 1];
    current = await get<O>(path).then(
      (data) => ({ data }),
      (error: ApiError) => ({ error, data: error.isOutage ? current.data : undefined }),
    );
    if (hasEnded) return;
    if (!current.error) answeredAt = Date.now();
    markOutdated(show, current.error?.isOutage ? answeredAt : undefined);
    show(current);
    plan();
  };
  const unsubscribe = change.subscribe(({ service }) => {
    if (events === false || (events && service && service !== events)) return;
    // Twice: the controller sends an event when it has stored a change, a moment before its answers have it.
    owed = 2;
    if (timer !== undefined) plan();
  });
  read();
  return () => {
    hasEnded = true;
    clearTimeout(timer);
    unsubscribe();
    markOutdated(show, undefined);
  };
}

function markOutdated(reader: object, since: number | undefined) {
  if (since) outdated.set(reader, since);
  else outdated.delete(reader);
  outdatedSince.value = outdated.size > 0 ? Math.min(...outdated.values()) : undefined;
}
