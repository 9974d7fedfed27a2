// One version in the table of live traffic: its health, its figures, and where its requests are.

import type { Schema, ServiceHealth, VersionHealth } from "../api/types";
import type { Range } from "../charts/scale";
import { type Point, Sparkline } from "../charts/Sparkline";
import { latency, number, words } from "../format";
import { Badge, Bar, type Tone } from "../parts/Badge";
import { Sentence } from "../parts/Text";

interface Figure {
  title: string;
  field: Exclude<keyof Schema["VersionTraffic"], "at">;
  format: (value: number) => string;
  /** The chart's scale reaches at least this value, so that noise stays flat. */
  leastTop: number;
}

const tenths = (value: number) => (value > 0 && value < 0.1 ? "<0.1" : number(Number(value.toFixed(1))));
const percent = (value: number) => `${tenths(value)}%`;

const FIGURES: Figure[] = [
  { title: "Requests/s", field: "requests_per_second", format: tenths, leastTop: 1 },
  { title: "Errors", field: "errors", format: percent, leastTop: 5 },
  { title: "P95", field: "p95_ms", format: latency, leastTop: 50 },
];
export const COLUMNS = ["Version", "Health", "Share", ...FIGURES.map((it) => it.title)];

const CHART_SPAN = 300_000;
const HEALTH_TONES: Record<string, Tone> = { serving: "good", failing: "bad" };
const HEALTH_HINTS: Record<string, string> = {
  unknown: "It has had too few recent requests.",
  not_counted: "No Envoy's filter counts its requests.",
};
const GUARDS: Record<string, [Tone, string]> = {
  degraded: ["warn", "degraded"],
  recovering: ["moving", "recovering"],
  reverted: ["bad", "reverted"],
  kept: ["plain", "kept serving"],
};

interface Props {
  service: ServiceHealth;
  version: VersionHealth;
}

const isCounted = ({ health }: VersionHealth) => health !== "not_counted";
const spansOf = (version: VersionHealth) => (isCounted(version) ? [...(version.history ?? []), version.traffic] : []);

export function VersionRows({ service, version }: Props) {
  const { guard, message, share, traffic } = version;
  const [guardTone] = GUARDS[guard ?? ""] ?? [];
  const hasShare = share != null && isCounted(version);
  return (
    <>
      <tr class="version">
        <th scope="row">{version.version}</th>
        <td class="health">
          <HealthBadges version={version} />
        </td>
        <td class="share">
          <div class="figure">
            <b>{hasShare ? percent(share) : "–"}</b>
            <Bar percent={hasShare ? share : 0} />
          </div>
        </td>
        {FIGURES.map((figure) => (
          <FigureCell {...{ service, version, figure }} />
        ))}
      </tr>
      {message && (
        <tr class="whereabouts">
          <td colSpan={COLUMNS.length}>
            <p class={`notice ${guardTone ?? "plain"}`}>
              {traffic.moved_per_second > 0 && (
                <b class="moved">{tenths(traffic.moved_per_second)} requests/s moved </b>
              )}
              <Sentence text={`${version.version}: ${message}`} />
            </p>
          </td>
        </tr>
      )}
    </>
  );
}

export function HealthBadges({ version: { health, guard, is_slow } }: { version: VersionHealth }) {
  const [guardTone, guardText] = GUARDS[guard ?? ""] ?? [];
  return (
    <>
      <span title={HEALTH_HINTS[health]}>
        <Badge tone={HEALTH_TONES[health] ?? "plain"}>{words(health)}</Badge>
      </span>{" "}
      {is_slow && <Badge tone="warn">slow</Badge>}
      {guardTone && <Badge tone={guardTone}>{guardText}</Badge>}
    </>
  );
}

function FigureCell({ service, version, figure }: Props & { figure: Figure }) {
  const { title, field, format, leastTop } = figure;
  const [spans, now] = [spansOf(version), version.traffic.at];
  const value = spans.at(-1)?.[field];
  const hasMoved = field === "requests_per_second" && spans.some((it) => it.moved_per_second > 0);
  const moved = hasMoved ? spans.map((it): Point => [it.at, it.moved_per_second || null]) : [];
  // The versions of a service share a scale, so that their charts can be compared.
  const ofService = service.versions.flatMap(spansOf).map((it) => it[field] ?? 0);
  const own = spans.flatMap((it) => it[field] ?? []);
  const range = own.length > 0 ? `${format(Math.min(...own))} to ${format(Math.max(...own))}` : "no data";
  return (
    <td data-label={title}>
      <div class={own.some((it) => it > 0) ? `figure ${field}` : "figure flat"}>
        <b>{value == null ? "–" : format(value)}</b>
        <Sparkline
          label={`${title} of ${version.version} in the last five minutes: ${range}`}
          times={[now - CHART_SPAN, now]}
          top={Math.max(leastTop, ...ofService, ...moved.map(([, rate]) => rate ?? 0))}
          points={spans.map((it) => [it.at, it[field]])}
          dashed={moved}
          shaded={version.takeovers.map(({ began, ended }): Range => [began, ended ?? now])}
        />
      </div>
    </td>
  );
}
