// How every screen names an experiment, its state and its verdict.

import type { Experiment, Schema } from "../api/types";
import { words } from "../format";
import { Badge, type Tone } from "./Badge";

const STATE_TONES: Record<Experiment["state"], Tone> = { running: "moving", stopped: "plain", shipped: "good" };

const VERDICT_TONES: Record<Schema["VerdictKind"], Tone> = {
  winner: "good",
  no_difference: "plain",
  keep_running: "plain",
  not_trustworthy: "bad",
};

/** A winner with a caveat is not green. */
export const toneOf = ({ kind, caveats }: Schema["ExperimentVerdict"]) =>
  kind === "winner" && caveats?.length ? "warn" : VERDICT_TONES[kind];

export const addressOf = ({ service, name }: Pick<Experiment, "service" | "name">) => `#/experiment/${service}/${name}`;

/** The position of the control: the first group that has or had weight. */
export const baselineOf = (groups: Experiment["groups"]) => groups.findIndex((it) => it.weight > 0 || it.units);

export function State({ state }: Pick<Experiment, "state">) {
  return <Badge tone={STATE_TONES[state]}>{state}</Badge>;
}

export function Verdict({ verdict, state }: { verdict: Schema["ExperimentVerdict"] } & Pick<Experiment, "state">) {
  const hasEndedEarly = verdict.kind === "keep_running" && state !== "running";
  return <Badge tone={toneOf(verdict)}>{hasEndedEarly ? "undecided" : words(verdict.kind)}</Badge>;
}

/** The last analysis can be older than a stop, and must not advise to keep a stopped experiment running. */
export function verdictText({ verdict, state }: Experiment) {
  const text = verdict?.text ?? "no verdict";
  return state !== "running" && text.startsWith("keep running") ? "undecided" : text;
}
