// What both builds did at each endpoint, during a release and at its verdict. Clients choose the paths.

import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import { Badge } from "../parts/Badge";
import { Card, Table } from "../parts/Layout";
import { Sentence } from "../parts/Text";

const FIRST_ROWS = 8;
const COLUMNS = ["Endpoint", "Users", "Requests", "Failed", "P95, ms"];

export function Endpoints({ service }: { service: string }) {
  const { data } = useResource<"endpoints">(`services/${service}/endpoints`, { every: 2000, events: service });
  const [isExpanded, setExpanded] = useState(false);
  if (!data?.rows.length) return null;
  const { builds, rows, omitted, warnings, is_sampled } = data;
  const shown = isExpanded ? rows : rows.slice(0, FIRST_ROWS);
  // Only the newest users of a busy endpoint are kept, but all its failures.
  const columns = COLUMNS.filter((name) => !is_sampled || name !== "Users");
  return (
    <Card title="Endpoints" aside={<Pair {...builds} />}>
      {warnings.map((text) => (
        <p class="notice warn">
          <Sentence text={text} />
        </p>
      ))}
      <Table label="List of endpoints" columns={columns}>
        {shown.map(({ endpoint, difference, affected, users, requests, failed, p95_ms }) => (
          <tr>
            <th scope="row">
              <code>{endpoint}</code> {difference && <Badge tone="bad">{difference}</Badge>}
              {affected && (
                <small>
                  {" "}
                  <Pair {...affected} /> users
                </small>
              )}
            </th>
            {[...(is_sampled ? [] : [users]), requests, failed, p95_ms].map((sides) => (
              <td>
                <Pair {...sides} />
              </td>
            ))}
          </tr>
        ))}
      </Table>
      {is_sampled && <p class="muted">Busy endpoints show a sample of their requests.</p>}
      {shown.length < rows.length ? (
        <button onClick={() => setExpanded(true)}>Show {rows.length - shown.length} more</button>
      ) : (
        omitted > 0 && <small>{omitted} more are not listed.</small>
      )}
    </Card>
  );
}

function Pair({ candidate, stable }: Partial<Record<"candidate" | "stable", string | number | null>>) {
  return (
    <span>
      <b>{candidate ?? "–"}</b> <span class="muted">/ {stable ?? "–"}</span>
    </span>
  );
}
