// A chart. Its legend has the newest values as text, or those under the pointer.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { Card } from "../parts/Layout";
import { Time } from "../parts/Text";
import { isDark, zone } from "../preferences";
import { useSignal } from "../signal";
import { HEIGHT, type Plot, options } from "./plot";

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
    const observer = new ResizeObserver(() => drawn.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    chart.current = drawn;
    return () => {
      observer.disconnect();
      drawn.destroy();
    };
  }, [useSignal(isDark), useSignal(zone), lines.length]);
  useLayoutEffect(() => chart.current?.setData(data), [lines]);

  const shown = (value?: number | null) => (value == null ? "no data" : format(value));
  const peaks = lines.map(({ label, values }) => {
    const known = values.filter((value) => value !== null);
    return `${label}: ${known.length ? `${format(Math.min(...known))} to ${format(Math.max(...known))}` : "no data"}`;
  });
  const at = pointed === undefined ? undefined : times[pointed];
  return (
    <Card title={title} aside={aside}>
      <p class="legend">
        {lines.map(({ label, kind, values }) => (
          <span class={kind}>
            {label} <b>{shown(values.at(pointed ?? -1))}</b>
          </span>
        ))}
        {limits?.map(({ label, value }) => (
          <span class="limit">
            {label} {format(value)}
          </span>
        ))}
        {at && <Time at={at} />}
      </p>
      <div
        ref={box}
        class="plot"
        role="img"
        aria-label={[`${title} over time`, ...peaks, ...marks.map((mark) => mark.label)].join("; ")}
      />
    </Card>
  );
}
