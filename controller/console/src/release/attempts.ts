// What the history says about the releases of a service: when each started, and which shares it had.

import { type HistoryEntry, type Schema, detailOf } from "../api/types";

/** One release of a service. The controller calls it an attempt. */
export interface Attempt {
  /** The id of the entry that started it. */
  id: number;
  at: number;
  candidate: string;
  build_id?: string | null;
  stable: string;
  phase: Schema["PhaseName"];
  share: number;
}

/** From entries of the kind `begun`, newest first. */
export function attemptsOf(entries: HistoryEntry[]): Attempt[] {
  return entries.flatMap((entry) => {
    const { attempt, state } = detailOf(entry);
    if (entry.kind !== "begun" || !attempt) return [];
    const { phase = "stable", share = 0 } = state?.phase ?? {};
    return { id: entry.id, at: entry.at, ...attempt, phase, share };
  });
}

export interface Move {
  at: number;
  share: number;
  /** The phase that it entered. */
  phase: Schema["PhaseName"];
}

/** The start and the transitions of the newest release, oldest first, as far as `history` reaches back. */
export function movesOf(history: HistoryEntry[]): { moves: Move[]; isComplete: boolean } {
  const begun = history.findIndex((entry) => entry.kind === "begun");
  const own = begun < 0 ? history : history.slice(0, begun + 1);
  const moves = own.toReversed().flatMap((entry): Move[] => {
    const { transition } = detailOf(entry);
    return transition ? [{ at: entry.at, share: transition.to_share, phase: transition.to }] : attemptsOf([entry]);
  });
  return { moves, isComplete: begun >= 0 };
}

/** Whether a policy edit removed the rollout or its service. */
export function endsRelease(entry: HistoryEntry) {
  const { change, fields } = detailOf(entry).change ?? {};
  return change === "removed" || !!fields?.some((it) => it.field === "rollout.candidate" && it.after == null);
}
