// The marks of the share chart: which entries get one, and where their labels fit.

import { type HistoryEntry, detailOf } from "../api/types";
import { words } from "../format";
import { commandOf } from "../logs/actions";

export interface Mark {
  at: number;
  label: string;
  kind: (typeof PRIORITY)[number];
}

/** Where labels compete for room, an earlier kind wins. */
const PRIORITY = ["failure", "start", "command"] as const;
export const LABEL_ROWS = 2;

export function markOf(entry: HistoryEntry): Mark | undefined {
  const { at, kind, actor } = entry;
  const { transition } = detailOf(entry);
  if (transition?.to === "failed_back" && !actor) return { at, kind: "failure", label: "rollback" };
  if (kind !== "command") return undefined;
  const label = words(commandOf(entry));
  return { at, label, kind: label === "rollback" ? "failure" : "command" };
}

/** Centers each label on its mark, in the first row that has room within `0..right`. The others are left out. */
export function placeLabels<M extends Mark & { x: number; width: number }>(marks: M[], right: number, gap: number) {
  const placed: (M & { left: number; row: number })[] = [];
  const rank = (mark: Mark) => PRIORITY.indexOf(mark.kind);
  for (const mark of marks.toSorted((a, b) => rank(a) - rank(b) || b.at - a.at)) {
    const left = Math.max(0, Math.min(mark.x - mark.width / 2, right - mark.width));
    const inTheWay = placed.filter((it) => left < it.left + it.width + gap && it.left < left + mark.width + gap);
    const row = [...Array(LABEL_ROWS).keys()].find((row) => inTheWay.every((it) => it.row !== row));
    if (row !== undefined) placed.push({ ...mark, left, row });
  }
  return placed;
}
