// How uPlot draws our charts: lines over time, limits across them, and marks for what happened.

import uPlot from "uplot";
import { dateTime } from "../format";
import { zone } from "../preferences";

export const HEIGHT = 150;
const FONT = "Inter, system-ui, sans-serif";

export interface Line {
  label: string;
  /** Also the name of its color. Only the candidate's line is filled, and only a limit is dashed. */
  kind: "candidate" | "stable" | "limit" | "estimate" | "bound";
  values: (number | null)[];
}

export interface Plot {
  /** Unix milliseconds. */
  range: [number, number];
  times: number[];
  lines: Line[];
  format: (value: number) => string;
  limits?: { label: string; value: number }[];
  marks?: { label: string; at: number }[];
  /** Makes it a chart of shares, whose grid has the steps of the ramp. */
  steps?: number[];
  /** Makes it a chart of an estimate, whose lines are the estimate and its lower and upper bound. The rest is cut off. */
  shown?: [number, number];
}

/** `plot` returns what is to be drawn now. */
export function options(plot: () => Plot, point: (index?: number) => void): Omit<uPlot.Options, "width"> {
  const style = getComputedStyle(document.documentElement);
  const color = (name: string) => style.getPropertyValue(`--${name}`);
  const axis = { stroke: color("muted"), font: `11px ${FONT}`, ticks: { show: false } };
  const isShare = !!plot().steps;
  const lines = plot().lines.map(({ kind }): uPlot.Series => ({
    stroke: color(kind),
    width: { candidate: 2, estimate: 2, stable: 1.5, limit: 1.5, bound: 1 }[kind],
    ...(kind === "candidate" && { fill: `${color(kind)}20` }),
    ...(kind === "limit" && { dash: [5, 4] }),
    ...(isShare && { paths: uPlot.paths.stepped!({ align: 1 }) }),
    points: { show: false, size: 5, fill: color(kind), filter: isShare ? stepPoints : lonePoints },
  }));
  return {
    height: HEIGHT,
    ms: 1,
    padding: [16, 22, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "release" } },
    ...(zone.value === "utc" && { tzDate: (at: number) => uPlot.tzDate(new Date(at), "Etc/UTC") }),
    scales: {
      x: { range: () => plot().range },
      y: { range: (_, min, max) => (isShare ? [0, 100] : (plot().shown ?? valueRange(plot(), min, max))) },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        grid: { show: false },
        values: (_, times, _axis, _space, step) => times.map((at) => tick(at, step)),
      },
      {
        ...axis,
        size: 56,
        space: 24,
        grid: { stroke: color("line"), width: 1 },
        values: (_, values) => values.map((value) => (isShare && value > 0 && value < 10 ? "" : plot().format(value))),
        ...(isShare && { splits: () => [0, ...(plot().steps ?? [])] }),
      },
    ],
    series: [{}, ...lines],
    ...(plot().shown && { bands: [{ series: [3, 2], fill: `${color("estimate")}28` }] }),
    hooks: {
      setCursor: [(chart) => point(chart.cursor.idx ?? undefined)],
      draw: [(chart) => annotate(chart, plot(), color)],
    },
  };
}

function tick(at: number, step: number) {
  const text = dateTime(at, zone.value);
  return step >= 86_400_000 || text.endsWith("00:00:00") ? text.slice(5, 10) : text.slice(11, step < 60_000 ? 19 : 16);
}

/** From zero, and with the limits: the distance to them is what people look for. */
function valueRange({ limits = [] }: Plot, min: number | null, max: number | null): [number, number] {
  const values = [0, min ?? 0, max ?? 0, ...limits.map((limit) => limit.value)];
  return [Math.min(...values), Math.max(...values) * 1.08 || 1];
}

const pointsWhere =
  (test: (before: unknown, value: unknown, after: unknown) => boolean) => (chart: uPlot, line: number) => {
    const values = chart.data[line] ?? [];
    return [...values.keys()].filter((at) => values[at] != null && test(values[at - 1], values[at], values[at + 1]));
  };
const stepPoints = pointsWhere((before, value) => before != null && before !== value);
/** A point between two gaps has no line. */
const lonePoints = pointsWhere((before, _, after) => before == null && after == null);

function annotate(chart: uPlot, { limits = [], marks = [], shown }: Plot, color: (name: string) => string) {
  const { ctx, bbox } = chart;
  const pixel = devicePixelRatio;
  const rule = (stroke: string, path: string) => {
    ctx.strokeStyle = color(stroke);
    ctx.stroke(new Path2D(path));
  };
  ctx.save();
  Object.assign(ctx, {
    lineWidth: pixel,
    font: `${11 * pixel}px ${FONT}`,
    textAlign: "right",
    textBaseline: "bottom",
    fillStyle: color("text"),
  });
  if (shown) rule("text", `M${bbox.left} ${chart.valToPos(0, "y", true)}h${bbox.width}`);
  ctx.setLineDash([5 * pixel, 4 * pixel]);
  for (const { value } of limits) rule("limit", `M${bbox.left} ${chart.valToPos(value, "y", true)}h${bbox.width}`);
  ctx.setLineDash([2 * pixel, 3 * pixel]);
  // Newest first: where labels would overlap, the newer one is written.
  let free = Infinity;
  for (const { label, at } of marks) {
    const x = chart.valToPos(at, "x", true);
    rule("muted", `M${x} ${bbox.top}v${bbox.height}`);
    const { width } = ctx.measureText(label);
    const right = Math.min(Math.max(x + width / 2, bbox.left + width), ctx.canvas.width);
    if (right > free) continue;
    ctx.fillText(label, right, bbox.top - 3 * pixel);
    free = right - width - 8 * pixel;
  }
  ctx.restore();
}
