// The charts of one release: its share, and the candidate against the stable version.

import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import type { HistoryEntry, Schema } from "../api/types";
import { fraction, latency, number, precise, share } from "../format";
import { Choice, Pending } from "../parts/Layout";
import type { Attempt } from "../release/attempts";
import { Chart } from "./Chart";
import type { Line } from "./plot";
import { shareLines } from "./shares";

type Point = Schema["Point"];
type Props = { release: Schema["ServiceView"]; attempts: Attempt[]; history: HistoryEntry[] };

const SPANS = { "15 min": 900, "1 h": 3600, "6 h": 21_600, "24 h": 86_400, "7 days": 604_800 };
const QUANTILES = { p50: "p50_ms", p95: "p95_ms", p99: "p99_ms" } as const;

export function ReleaseCharts({ release, attempts, history }: Props) {
  const [seconds, setSeconds] = useState(SPANS["15 min"]);
  const refresh =
    seconds > SPANS["15 min"] ? { every: 60_000, events: false as const } : { every: 2500, events: release.service };
  const series = useResource<"series">(`services/${release.service}/series?seconds=${seconds}`, refresh);
  return (
    <div class="stack">
      <div class="buttons between">
        <h2>
          {release.candidate} vs. {release.stable}
        </h2>
        <Choice label="Time span" options={SPANS} value={seconds} choose={setSeconds} />
      </div>
      {series.data ? (
        <Charts {...{ release, attempts, history, seconds }} series={series.data} />
      ) : (
        <Pending of={series} />
      )}
    </div>
  );
}

function Charts({
  release,
  attempts,
  history,
  series,
  seconds,
}: Props & { series: Schema["Series"]; seconds: number }) {
  const [quantile, setQuantile] = useState<(typeof QUANTILES)[keyof typeof QUANTILES]>("p99_ms");
  const { limits, points } = series;
  const now = Math.max(series.now, history[0]?.at ?? 0, release.since);
  // A young release fills the chart instead of its right edge.
  const oldest = Math.min(now - 60_000, points[0]?.at ?? now, history.at(-1)?.at ?? now);
  const range: [number, number] = [Math.max(now - seconds * 1000, oldest), now];
  const slots = withGaps(points, series.now);
  const axis = { range, times: slots.map(([at]) => at) };

  const line = (kind: Line["kind"], label: string, value: (point: Point) => number | null | undefined): Line => {
    const values = slots.map(([, point]) => (point && value(point)) ?? NaN);
    // Without requests there is no ratio, which is not a ratio of zero.
    return { kind, label, values: values.map((it) => (Number.isFinite(it) ? it : null)) };
  };
  // By name: yesterday's candidate may be today's stable version.
  const both = (value: (version: Schema["VersionPoint"]) => number | null | undefined) =>
    (["candidate", "stable"] as const).map((kind) =>
      line(kind, release[kind], (point) => {
        const found = [point.candidate, point.stable].find((it) => it.version === release[kind]);
        return found && value(found);
      }),
    );
  // Drift and guardrails have no version of their own, and those of an earlier candidate do not belong here.
  const own = (kind: Line["kind"], label: string, value: Parameters<typeof line>[2]) =>
    line(kind, label, (point) => (point.candidate.version === release.candidate ? value(point) : null));
  const limit = (label: string, value?: number | null) => (value == null ? [] : [{ label, value }]);

  return (
    <>
      <Chart
        title="Share"
        format={share}
        range={range}
        steps={limits.steps}
        {...shareLines({ release, attempts, history, points }, range)}
      />
      <div class="charts">
        <Chart
          title="Errors"
          {...axis}
          format={fraction}
          lines={both((it) => it.errors / it.requests)}
          limits={limit("threshold", limits.errors)}
        />
        <Chart
          title="Latency"
          {...axis}
          format={latency}
          lines={both((it) => it[quantile])}
          limits={limit("slow", limits.latency_ms)}
          aside={<Choice label="Quantile" options={QUANTILES} value={quantile} choose={setQuantile} />}
        />
        <Chart
          title="Requests"
          {...axis}
          format={(rate) => `${number(rate)}/s`}
          lines={both((it) => (it.requests * 1000) / it.observed_ms)}
        />
        {limits.drift != null && (
          <Chart
            title="Drift"
            {...axis}
            format={fraction}
            lines={[own("candidate", "differing responses", (it) => it.drift)]}
            limits={limit("threshold", limits.drift)}
          />
        )}
        {release.guardrails.map(({ name, min, max, times_stable: times }) => {
          const lines = [own("candidate", release.candidate, (it) => it.guardrails[name]?.candidate)];
          const stable = (point: Point) => point.guardrails[name]?.stable ?? NaN;
          if (times)
            lines.push(
              own("stable", release.stable, stable),
              own("limit", `× ${times}`, (it) => stable(it) * times),
            );
          return (
            <Chart
              key={name}
              title={`Guardrail ${name}`}
              {...axis}
              format={precise}
              fromZero={false}
              lines={lines}
              limits={[...limit("min", min), ...limit("max", max)]}
            />
          );
        })}
      </div>
    </>
  );
}

/** The points by time, and an empty place wherever some are missing: a line must not bridge what is unknown. */
function withGaps(points: Point[], now: number) {
  return points.flatMap((point, index): [number, Point?][] => {
    const span = point.seconds * 1000;
    const next = points[index + 1]?.at ?? now - span;
    return next - point.at > 1.5 * span ? [[point.at, point], [point.at + span]] : [[point.at, point]];
  });
}
