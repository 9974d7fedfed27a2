// A small chart without axes, for a figure that stands beside it as text.

import type { Range } from "./scale";

export type Point = [at: number, value: number | null | undefined];

interface Props {
  label: string;
  times: Range;
  /** The value at the upper edge. The lower edge is zero. */
  top: number;
  points: Point[];
  /** A second line, which is dashed. */
  dashed?: Point[];
  /** The times that get a background. */
  shaded: Range[];
}

/** The side of the view box, which the stylesheet stretches. */
const SIZE = 100;

export function Sparkline({ label, times: [from, to], top, points, dashed = [], shaded }: Props) {
  const x = (at: number) => Math.max(0, (SIZE * (at - from)) / (to - from));
  const y = (value: number) => SIZE * (1 - value / top);
  const line = (run: Run) => run.map(([at, value]) => `${x(at).toFixed(1)},${y(value).toFixed(1)}`).join(" ");
  // The segment without a length makes a single point visible.
  const stroke = (run: Run) => `M${line(run)}h0`;
  const area = (run: Run) => `M${line([[run[0]![0], 0], ...run, [run.at(-1)![0], 0]])}z`;
  const runs = runsOf(points);
  return (
    <svg class="sparkline" role="img" aria-label={label} viewBox={`0 0 ${SIZE} ${SIZE}`} preserveAspectRatio="none">
      {shaded.map(([begin, end]) => (
        <rect x={x(begin)} width={Math.max(0, x(end) - x(begin))} height={SIZE} />
      ))}
      <path class="axis" d={`M0,${SIZE}H${SIZE}`} />
      <path class="area" d={runs.map(area).join("")} />
      <path class="line" d={runs.map(stroke).join("")} />
      <path class="line dashed" d={runsOf(dashed).map(stroke).join("")} />
    </svg>
  );
}

type Run = [at: number, value: number][];

/** Splits a line where a value is missing, because that is not a zero. */
function runsOf(points: Point[]) {
  const runs: Run[] = [[]];
  for (const [at, value] of points) {
    if (value == null) runs.push([]);
    else runs.at(-1)!.push([at, value]);
  }
  return runs.filter((run) => run.length > 0);
}
