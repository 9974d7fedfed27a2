// Groups history entries into actions. The controller stores a command or an edit and each of its effects separately.

import { type HistoryEntry, detailOf } from "../api/types";
import { words } from "../format";
import { summarize } from "./edits";

export interface Action {
  cause: HistoryEntry;
  /** Oldest first. */
  effects: HistoryEntry[];
}

/** A release follows an edit of the policy in a transaction of its own, slightly before or after the edit's entry. */
const EDIT_DELAY = 1000;
/** For each kind of cause, the kinds that it can have as effects in the same transaction. */
const EFFECTS: Record<string, string[]> = {
  command: ["transition", "promoted"],
  edit: ["transition", "promoted"],
  transition: ["promoted"],
  override: ["override"],
};

/** Both lists are newest first. */
export function actionsOf(entries: HistoryEntry[]): Action[] {
  const actions: Action[] = [];
  const newest = new Map<string, Action>();
  for (const entry of entries.toReversed()) {
    const last = newest.get(entry.service);
    if (last && isEffect(entry, last)) last.effects.push(entry);
    else if (last && follows(last.cause, entry)) Object.assign(last, { cause: entry, effects: entriesOf(last) });
    else newest.set(entry.service, actions[actions.push({ cause: entry, effects: [] }) - 1]!);
  }
  // Ids follow the order of storing, which can differ from that of the times.
  return actions.reverse().sort((a, b) => b.cause.at - a.cause.at);
}

export const entriesOf = ({ cause, effects }: Action) => [cause, ...effects];

function isEffect(entry: HistoryEntry, action: Action) {
  const causes = (it: HistoryEntry) =>
    it.at === entry.at && it.actor === entry.actor && EFFECTS[it.kind]?.includes(entry.kind);
  return entriesOf(action).some(causes) || follows(entry, action.cause);
}

/** Whether `entry` is the reaction of a release to the edit `policy`. */
function follows(entry: HistoryEntry, policy: HistoryEntry) {
  if (policy.kind !== "policy" || Math.abs(entry.at - policy.at) > EDIT_DELAY) return false;
  const { change, fields = [] } = detailOf(policy).change ?? {};
  const changes = (names: RegExp) => fields.some((it) => names.test(it.field));
  if (entry.kind === "edit") return changes(/^rollout\.weight$/);
  return entry.kind === "begun" && (change === "added" || changes(/^(default|rollout\.candidate|.*\.build_id)$/));
}

/** The action's sentence, and those of its effects without what they would repeat. */
export function textsOf({ cause, effects }: Action): string[] {
  const moves = effects.some((it) => it.kind === "transition");
  const shown = effects.filter((it) => !(moves && it.kind === "edit"));
  return [sentenceOf(cause), ...shown.map(effectOf)];
}

function sentenceOf(entry: HistoryEntry) {
  const { text = entry.kind, change, file, commit } = detailOf(entry);
  if (entry.kind === "refused") return refusalOf(text, entry.reason);
  if (!change) return text;
  return `${file?.split("/").at(-1) ?? "policy"}${commit ? ` at ${commit.slice(0, 7)}` : ""}: ${summarize(change)}`;
}

function effectOf(entry: HistoryEntry) {
  const { text = entry.kind, because } = detailOf(entry);
  return because ? text.replace(`: ${because}`, "") : text;
}

/** The sentence of a refused command lacks its reason, and is shown as plain text. */
export function refusalOf(text: string, reason?: unknown) {
  const plain = text.replace(/^`([\w-]+)`/, "$1");
  return reason && !plain.endsWith(`(${reason})`) ? `${plain} (${reason})` : plain;
}

export function commandOf(entry: HistoryEntry) {
  const { command = "" } = detailOf(entry);
  return typeof command === "string" ? command : Object.keys(command).join();
}

/** Everything by which a search finds an action. */
export function searchTextOf(action: Action) {
  const parts = entriesOf(action).flatMap((entry) => {
    const { text, transition, change, commit, alert } = detailOf(entry);
    const fields = change?.fields.flatMap(Object.values) ?? [];
    return [
      entry.service,
      entry.kind,
      entry.actor,
      commandOf(entry),
      typeof alert === "string" ? alert : "",
      text,
      transition?.to,
      words(transition?.to ?? entry.kind),
      commit,
      ...fields,
    ];
  });
  return [...textsOf(action), ...parts].join(" ");
}
