// How the requests of each group of an experiment fare.

import type { Schema } from "../api/types";
import { count, fraction, latency } from "../format";
import { Badge } from "../parts/Badge";
import { Card, Table } from "../parts/Layout";

const part = (some: number, all: number) => (all > 0 ? `${count(some)} (${fraction(some / all)})` : "–");

export function ExperimentHealth({ groups }: { groups: Schema["ExperimentGroup"][] }) {
  return (
    <Card title="Health" aside={<small>Since the start</small>}>
      <div class="health records">
        <Table label="Health of the groups" columns={["Group", "Requests", "Errors", "Slow", "p50", "p95", "Harm"]}>
          {groups.map(({ name, stopped, requests, failed, slow, p50_ms, p95_ms, harm }) => (
            <tr key={name}>
              <th scope="row">
                {name} {stopped && <Badge tone="warn">stopped</Badge>}
              </th>
              <td data-label="Requests">{count(requests)}</td>
              <td data-label="Errors">{part(failed, requests)}</td>
              <td data-label="Slow">{part(slow, requests)}</td>
              {Object.entries({ p50: p50_ms, p95: p95_ms }).map(([label, millis]) => (
                <td data-label={label}>{millis == null ? "–" : latency(millis)}</td>
              ))}
              {harm ? (
                <td class="wide">
                  <Badge tone="bad">harmful</Badge> {harm}
                </td>
              ) : (
                <td class="muted" data-label="Harm">
                  {requests > 0 ? "none" : "–"}
                </td>
              )}
            </tr>
          ))}
        </Table>
      </div>
    </Card>
  );
}
