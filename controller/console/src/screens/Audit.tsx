// Who changed something, and who tried to.

import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import { words } from "../format";
import { Badge } from "../parts/Badge";
import { Heading, PAGE, Pages, Pending, Table } from "../parts/Layout";
import { Sentence, Time } from "../parts/Text";

const TONES = { done: "good", refused: "warn", failed: "bad" } as const;

export function Audit() {
  const [before, setBefore] = useState<number>();
  const audit = useResource<"audit">(`audit?limit=${PAGE}${before ? `&before=${before}` : ""}`);
  return (
    <>
      <Heading title="Audit" />
      <Pending of={audit} />
      {audit.data && (
        <div class="card">
          <Table label="Audit log" columns={["When", "Who", "What", "Service", "Outcome", "Detail"]}>
            {audit.data.entries.map((entry) => (
              <tr key={entry.id}>
                <td>
                  <Time at={entry.at} />
                </td>
                <td>{entry.principal ?? "–"}</td>
                <td>{words(entry.action)}</td>
                <td>{entry.service ?? "–"}</td>
                <td>
                  <Badge tone={TONES[entry.outcome]}>
                    {entry.outcome}
                    {entry.times > 1 && ` × ${entry.times}`}
                  </Badge>
                </td>
                <td class="muted wide">
                  <Sentence text={describe(entry.detail)} />
                </td>
              </tr>
            ))}
          </Table>
        </div>
      )}
      <Pages entries={audit.data?.entries ?? []} before={before} go={setBefore} />
    </>
  );
}

function describe(detail: unknown): string {
  if (typeof detail !== "object" || detail === null) return String(detail).replace(/^(sha256:.{12}).*/, "$1…");
  if ("text" in detail) return String(detail.text);
  if (Array.isArray(detail)) return detail.map(describe).join(", ");
  const fields = Object.entries(detail).filter(([, value]) => value !== null);
  return fields.map(([name, value]) => `${name} ${describe(value)}`).join(", ");
}
