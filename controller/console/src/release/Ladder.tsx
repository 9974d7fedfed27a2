// The ramp of a release as a ladder of steps.

import type { HistoryEntry, Schema } from "../api/types";
import { PHASE_TONES } from "../parts/Badge";
import { Card } from "../parts/Layout";
import { Diagnostic, Time } from "../parts/Text";
import { fold, rungsOf } from "./rungs";

export function Ladder({ release, history }: { release: Schema["ServiceDetail"]; history: HistoryEntry[] }) {
  const tone = PHASE_TONES[release.phase] === "good" ? "moving" : PHASE_TONES[release.phase];
  const tones = { done: "good", skipped: "plain", current: tone, coming: "plain", failed: "bad" };
  return (
    <Card title="Steps">
      <ol class="ladder">
        {fold(rungsOf(release, history)).map(({ label, state, note, at }) => (
          <li class={`${state} ${tones[state]}`} aria-current={state === "current" ? "step" : undefined}>
            <b>{label}</b> <span>{note}</span>{" "}
            {at && (
              <small>
                <Time at={at} />
              </small>
            )}
          </li>
        ))}
      </ol>
      <small>
        Automation: <Diagnostic text={release.by_itself} />
        {release.local_breaker && ` (local breaker ${release.local_breaker})`}
      </small>
    </Card>
  );
}
