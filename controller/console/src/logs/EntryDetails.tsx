// What a history entry stores beside its sentence: the evidence of a transition, and the fields of an edit.

import type { Detail, Schema } from "../api/types";
import { fraction, lastSpan, measured, number, words } from "../format";
import { Table } from "../parts/Layout";
import { Verbatim } from "../parts/Text";

export function Evidence({ judgement, guardrails }: { judgement: Schema["Judgement"] } & Pick<Detail, "guardrails">) {
  const { candidate, stable, breach, drift, score, span, route } = judgement;
  const part = (count: number, of: number) => (of > 0 ? `${count} (${fraction(count / of)})` : undefined);
  // The test on users counts from the start of a fault, not in a window.
  const fired = judgement.findings?.find((it) => it.comparison && ["errors", "route"].includes(it.check));
  const rows = [
    ["Requests", candidate.requests, stable.requests],
    fired && ["Requests since the fault began", fired.candidate.trials, fired.reference.trials],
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
    drift && [`Responses ${drift.answers}`, fraction(drift.candidate), fraction(drift.stable)],
    score && ["Score", score.score.toFixed(2), undefined, number(score.threshold)],
    ...(guardrails ?? []).map((it) => [it.name, measured(it.value), measured(it.stable), it.max ?? it.min]),
  ];
  return (
    <details>
      <summary>Evidence</summary>
      <Table
        label="Evidence"
        columns={[`${lastSpan(span)}${route ? ` on ${route}` : ""}`, "Candidate", "Stable", "Threshold"]}
      >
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

/** Clients choose the path and the ids. */
export function Exemplars({ exemplars }: { exemplars: Schema["Exemplar"][] }) {
  return (
    <div class="records">
      <Table label="Failed requests" columns={["Request", "Status", "Failure", "Request ID", "Trace ID"]}>
        {exemplars.map(({ method, path, status, ending, flags, request_id, trace_id }) => (
          <tr>
            <th scope="row">
              <Verbatim text={`${method} ${path}`} />
            </th>
            <td>{status || "–"}</td>
            <td>
              <Verbatim text={`${words(ending)} ${flags}`} />
            </td>
            {Object.entries({ "Request ID": request_id, "Trace ID": trace_id }).map(([label, id]) => (
              <td data-label={label}>
                <Verbatim text={id || "–"} />
              </td>
            ))}
          </tr>
        ))}
      </Table>
    </div>
  );
}

export function Fields({ fields }: { fields: Schema["FieldChange"][] }) {
  return (
    <details>
      <summary>Changed fields</summary>
      <Table label="Changed fields" columns={["Field", "Before", "After"]}>
        {fields.map(({ field, before, after }) => (
          <tr>
            <th scope="row">
              <Verbatim text={field} />
            </th>
            <td>
              {before != null ? (
                <del>
                  <Verbatim text={before} />
                </del>
              ) : (
                "–"
              )}
            </td>
            <td>
              {after != null ? (
                <ins>
                  <Verbatim text={after} />
                </ins>
              ) : (
                "–"
              )}
            </td>
          </tr>
        ))}
      </Table>
    </details>
  );
}
