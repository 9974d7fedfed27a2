// How every screen names an experiment, its state and its verdict.

import type { Experiment, Schema } from "../api/types";
import { words } from "../format";
import { Badge, type Tone } from "./Badge";

const STATE_TONES: Record<Experiment["state"], Tone> = { running: "moving", stopped: "plain", shipped: "good" };

export const VERDICT_TONES: Record<Schema["VerdictKind"], Tone> = {
  winner: "good",
  no_difference: "plain",
  keep_running: "plain",
  not_trustworthy: "bad",
};

export const addressOf = ({ service, name }: Pick<Experiment, "service" | "name">) => `#/experiment/${service}/${name}`;

export function State({ state }: Pick<Experiment, "state">) {
  return <Badge tone={STATE_TONES[state]}>{state}</Badge>;
}

export function Verdict({
  verdict: { kind },
  state,
}: { verdict: Schema["ExperimentVerdict"] } & Pick<Experiment, "state">) {
  const hasEndedEarly = kind === "keep_running" && state !== "running";
  return <Badge tone={VERDICT_TONES[kind]}>{hasEndedEarly ? "undecided" : words(kind)}</Badge>;
}
