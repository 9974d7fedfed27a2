// Entries of the history, each with the evidence that was stored with it.

import { type Detail, type Schema, detailOf } from "../api/types";
import { fraction, number, words } from "../format";
import { Badge, Phase, type Tone } from "./Badge";
import { addressOf } from "./Experiments";
import { Empty, Table } from "./Layout";
import { Sentence, Time } from "./Text";

const TONES: Record<string, Tone> = { alert: "warn", refused: "warn", promoted: "good" };

export function Entries({ entries, named }: { entries: Schema["HistoryEntry"][]; named?: boolean }) {
  if (entries.length === 0) return <Empty>Nothing yet.</Empty>;
  return (
    <ol class="entries">
      {entries.map((entry) => {
        const { text, transition, judgement, guardrails, change, experiment } = detailOf(entry);
        return (
          <li key={entry.id}>
            <Time at={entry.at} />
            <span>
              {transition ? (
                <Phase phase={transition.to} />
              ) : (
                <Badge tone={TONES[entry.kind] ?? "plain"}>{words(entry.kind)}</Badge>
              )}
            </span>
            <div>
              {named && entry.service !== "*" && (
                <>
                  <a
                    href={
                      experiment
                        ? addressOf({ service: entry.service, name: experiment })
                        : `#/release/${entry.service}`
                    }
                  >
                    {entry.service}
                  </a>{" "}
                </>
              )}
              <Sentence text={text} />
              {judgement && <Evidence judgement={judgement} guardrails={guardrails} />}
              {!!change?.fields?.length && <Fields fields={change.fields} />}
            </div>
          </li>
        );
      })}
    </ol>
  );
}

function Evidence({ judgement, guardrails }: { judgement: Schema["Judgement"] } & Pick<Detail, "guardrails">) {
  const { candidate, stable, breach, drift, score, span, route } = judgement;
  const part = (count: number, of: number) => (of > 0 ? `${count} (${fraction(count / of)})` : undefined);
  const seconds = span.replace(/^\d{4,}ms$/, (millis) => `${Math.round(parseInt(millis) / 1000)}s`);
  const rows = [
    ["Requests", candidate.requests, stable.requests],
    [
      "Errors",
      part(candidate.errors, candidate.requests),
      part(stable.errors, stable.requests),
      breach && fraction(breach.errors.limit),
    ],
    [
      "Slow",
      part(candidate.slow, candidate.timed),
      part(stable.slow, stable.timed),
      breach && fraction(breach.slow.limit),
    ],
    drift && [`Answers ${drift.answers}`, fraction(drift.candidate), fraction(drift.stable)],
    score && ["Score", score.score.toFixed(2), undefined, number(score.threshold)],
    ...(guardrails ?? []).map((it) => [it.name, it.value, it.stable, it.max ?? it.min]),
  ];
  return (
    <details>
      <summary>Evidence</summary>
      <Table label="Evidence" columns={[`In ${seconds}${route ? ` on ${route}` : ""}`, "Candidate", "Stable", "Limit"]}>
        {rows.map(
          (row) =>
            row && (
              <tr>
                <th scope="row">{row[0]}</th>
                {[1, 2, 3].map((column) => (
                  <td>{row[column] ?? "–"}</td>
                ))}
              </tr>
            ),
        )}
      </Table>
    </details>
  );
}

function Fields({ fields }: { fields: Schema["FieldChange"][] }) {
  return (
    <details>
      <summary>Changed fields</summary>
      <Table label="Changed fields" columns={["Field", "Before", "After"]}>
        {fields.map(({ field, before, after }) => (
          <tr>
            <th scope="row">{field}</th>
            <td>{before ? <del>{before}</del> : "–"}</td>
            <td>{after ? <ins>{after}</ins> : "–"}</td>
          </tr>
        ))}
      </Table>
    </details>
  );
}
