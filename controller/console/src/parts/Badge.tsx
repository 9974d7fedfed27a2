// States at a glance. Each tone has a shape and a word too, so that nothing depends on color.

import type { ComponentChildren } from "preact";
import type { Release, Schema } from "../api/types";
import { words } from "../format";
import { Age } from "./Text";

export type Tone = "bad" | "warn" | "moving" | "good" | "plain";

type State = Pick<Release, "phase"> & Partial<Pick<Release, "holds" | "needs_person" | "share">>;

export const PHASE_TONES: Record<Schema["PhaseName"], Tone> = {
  aborted: "bad",
  failed_back: "bad",
  returning: "bad",
  freezing: "bad",
  draining: "bad",
  preparing: "bad",
  lowering: "bad",
  probing: "bad",
  suspect: "warn",
  verifying: "moving",
  ramping: "moving",
  stable: "good",
};

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** A ramp that the evidence holds is as worrying as a suspicion. */
const isOnHold = ({ phase, needs_person, holds }: State) =>
  phase === "ramping" && !!needs_person?.some((text) => !holds?.some((hold) => hold.text === text));

/** A candidate that keeps a share is not promoted. */
const isHeld = ({ phase, share = 100 }: State) => phase === "stable" && share < 100;

export function toneOf(release: State): Tone {
  if (isOnHold(release)) return "warn";
  return isHeld(release) ? "moving" : PHASE_TONES[release.phase];
}

export function Phase(release: State) {
  const { phase, holds } = release;
  if (isOnHold(release)) return <Badge tone="warn">on hold</Badge>;
  if (isHeld(release)) return <Badge tone="plain">held</Badge>;
  if (phase === "ramping" && holds?.some(({ by }) => by === "paused")) return <Badge tone="plain">paused</Badge>;
  return <Badge tone={PHASE_TONES[phase]}>{words(phase)}</Badge>;
}

export function Hold({ hold }: { hold: Schema["HoldView"] }) {
  return (
    <Badge tone={hold.needs_person ? "warn" : "plain"}>
      {words(hold.by)}
      {hold.since && (
        <>
          {" "}
          · <Age since={hold.since} />
        </>
      )}
    </Badge>
  );
}

/** A bar for a number that stands beside it as text. */
export function Bar({ percent, tone }: { percent: number; tone?: Tone }) {
  return (
    <span class={`bar ${tone ?? ""}`}>
      <span style={{ width: `${Math.min(percent, 100)}%` }} />
    </span>
  );
}
