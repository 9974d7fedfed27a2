// The interval of a lift as a bar around zero. The bars of one goal share an axis.

import type { Schema } from "../api/types";
import { signed } from "../format";
import type { Tone } from "../parts/Badge";

type Lift = Schema["Lift"];

export interface Axis {
  from: number;
  to: number;
  minEffect: number;
}

/** It has all intervals and the band of the smallest effect that matters. */
export function axisOf(lifts: Lift[], minEffect: number): Axis {
  const from = Math.min(-minEffect, ...lifts.map((it) => it.low));
  const to = Math.max(minEffect, ...lifts.map((it) => it.high));
  const room = (to - from) * 0.06 || 0.01;
  return { from: from - room, to: to + room, minEffect };
}

/** Which side of zero the whole interval is on. */
export function side({ low, high }: Lift, better: string, minEffect: number): [Tone, string] {
  if (low > 0 || high < 0) return low > 0 === (better === "higher") ? ["good", "better"] : ["bad", "worse"];
  return ["plain", low > -minEffect && high < minEffect ? "no difference" : "unclear"];
}

const place = ({ from, to }: Axis, value: number) => (value - from) / (to - from);
const span = (axis: Axis, low: number, high = low) => ({
  left: `${place(axis, low) * 100}%`,
  right: `${(1 - place(axis, high)) * 100}%`,
});

export function Interval({ axis, lift, tone }: { axis: Axis; lift: Lift; tone: Tone }) {
  return (
    <div class={`interval ${tone}`} role="img" aria-label={`Interval from ${signed(lift.low)} to ${signed(lift.high)}`}>
      <span class="band" style={span(axis, -axis.minEffect, axis.minEffect)} />
      <span class="zero" style={span(axis, 0)}>
        <small>0</small>
      </span>
      <span class="range" style={span(axis, lift.low, lift.high)} />
      <span class="point" style={span(axis, lift.estimate)} />
    </div>
  );
}
