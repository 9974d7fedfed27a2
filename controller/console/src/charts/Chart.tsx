// A chart. Its legend has the newest values as text, or those under the pointer.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { Card } from "../parts/Layout";
import { Time } from "../parts/Text";
import { isDark, zone } from "../preferences";
import { useSignal } from "../signal";
import { type Line, type Plot, heightOf, options, valueRange } from "./plot";

export function Chart({ title, aside, ...plot }: Plot & { title: string; aside?: ComponentChildren }) {
  const { times, lines, limits, marks = [], format } = plot;
  const box = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot>(null);
  const newest = useRef(plot);
  newest.current = plot;
  const [pointed, setPointed] = useState<number>();
  const data: uPlot.AlignedData = [times, ...lines.map((line) => line.values)];

  useLayoutEffect(() => {
    const element = box.current!;
    const drawn = new uPlot(
      { ...options(() => newest.current, setPointed), width: element.clientWidth },
      data,
      element,
    );
    const observer = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height: heightOf(plot) }));
    observer.observe(element);
    chart.current = drawn;
    return () => {
      observer.disconnect();
      drawn.destroy();
    };
  }, [useSignal(isDark), useSignal(zone), lines.map((line) => line.kind).join()]);
  useLayoutEffect(() => chart.current?.setData(data), [lines]);

  const shown = (value?: number | null) => (value == null ? "no data" : format(value));
  const peaks = lines.map(({ label, values }) => {
    const known = values.filter((value) => value !== null);
    return `${label}: ${known.length ? `${format(Math.min(...known))} to ${format(Math.max(...known))}` : "no data"}`;
  });
  const at = times.at(pointed ?? -1);
  const [bottom, top] = valueRange(plot);
  const offScale = (value?: number | null) =>
    value == null ? "" : value > top ? " (above the chart)" : value < bottom ? " (below the chart)" : "";
  const legendOf = ({ kind, values }: Line) => {
    const value = values.at(pointed ?? -1);
    if (value == null && (kind === "earlier" || plot.steps)) return kind === "earlier" ? "(earlier)" : "";
    return (
      <>
        <b>{shown(value)}</b>
        {kind === "limit" && offScale(value)}
      </>
    );
  };
  return (
    <Card title={title} aside={aside}>
      <p class="legend">
        {lines.map((line) => (
          <span class={line.kind}>
            {line.label} {legendOf(line)}
          </span>
        ))}
        {limits?.map(({ label, value }) => (
          <span class="limit">
            {label} {format(value)}
            {offScale(value)}
          </span>
        ))}
        {at && (
          <small>
            at <Time at={at} />
          </small>
        )}
      </p>
      <div
        ref={box}
        class="plot"
        role="img"
        aria-label={[
          `${title} over time`,
          ...peaks,
          ...marks.map((mark) => mark.label),
          `axis ${format(bottom)} to ${format(top)}`,
        ].join("; ")}
      />
    </Card>
  );
}
