// The releases of a service, and how each has ended.

import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import type { Schema } from "../api/types";
import { age } from "../format";
import { Badge, type Tone } from "../parts/Badge";
import { Card, Table } from "../parts/Layout";
import { Time, Verbatim } from "../parts/Text";

const FIRST_ROWS = 8;
const COLUMNS = ["Build", "Result", "Started", "Duration", "Actor", "Users affected", "Cause"];
const TONES: Partial<Record<Schema["ReleaseResult"], Tone>> = {
  running: "moving",
  on_canary: "moving",
  promoted: "good",
  home_failed: "warn",
  withdrawn: "warn",
  undone: "warn",
  failed: "bad",
  rolled_back: "bad",
};

export function Records({ service }: { service: string }) {
  const [shown, setShown] = useState(FIRST_ROWS);
  const path = `history/releases?service=${service}&limit=${shown + 1}`;
  const releases = useResource<"release_records">(path, { every: 30_000, events: service }).data?.releases;
  if (!releases?.length) return null;
  return (
    <Card title="Recent releases">
      <div class="records">
        <Table label="List of recent releases" columns={COLUMNS}>
          {releases.slice(0, shown).map((record) => (
            <Row key={`${record.started} ${record.build}`} {...record} />
          ))}
        </Table>
      </div>
      {releases.length > shown && <button onClick={() => setShown(2 * shown)}>Show older releases</button>}
    </Card>
  );
}

function Row({ build, result, started, ended, actor, users_affected, cause }: Schema["ReleaseRecord"]) {
  return (
    <tr>
      <th scope="row">
        <code>{build}</code>
      </th>
      <td>
        <Badge tone={TONES[result] ?? "plain"}>{result.replaceAll("_", " ")}</Badge>
      </td>
      <td class="muted">
        <Time at={started} />
      </td>
      <td>{ended ? age(ended - started) : "–"}</td>
      <td>{actor ? <Verbatim text={actor} /> : "–"}</td>
      <td>{users_affected ?? "–"}</td>
      <td class="muted wide">{cause && <Verbatim text={cause} />}</td>
    </tr>
  );
}
