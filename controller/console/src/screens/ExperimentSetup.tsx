// What an experiment compares, since when, and whether its groups have the sizes that they should.

import type { Schema } from "../api/types";
import { share } from "../format";
import { Badge, type Tone } from "../parts/Badge";
import { baselineOf } from "../parts/Experiments";
import { Card, Table } from "../parts/Layout";
import { Age, Diagnostic, Time, Verbatim } from "../parts/Text";

const SPLITS: Record<Schema["SplitCheck"], [Tone, string]> = {
  passed: ["good", "Group sizes are consistent with the weights."],
  doubtful: ["warn", "One group is smaller than expected. This may be chance."],
  failed: ["bad", "Sample ratio mismatch: group sizes do not match the weights."],
};

export function ExperimentSetup({ results }: { results: Schema["ExperimentResults"] }) {
  const {
    experiment: { groups, serves },
    setup,
    since,
    planned_end,
    goals,
  } = results;
  if (!setup) return null;
  const [tone, split] = setup.split
    ? SPLITS[setup.split]
    : ["plain" as const, goals.length > 0 ? "No participants yet." : "The check requires a goal."];
  return (
    <Card title="Setup">
      <div class="charts setup">
        <Table label="Groups" columns={["Group", "Weight", "Treatment"]}>
          {groups.map(({ name, weight, stopped }, index) => (
            <tr key={name}>
              <th scope="row">
                {name} {index === baselineOf(groups) && <Badge tone="plain">baseline</Badge>}
              </th>
              <td>
                {share(weight)}
                {serves ? `, now ${share(name === serves ? 100 : 0)}` : stopped && ", now stopped"}
              </td>
              <td>
                <Verbatim text={setup.treatments[name]?.join(", ") || "no version or feature set"} />
              </td>
            </tr>
          ))}
        </Table>
        <dl>
          <dt>Started</dt>
          <dd>
            {since ? (
              <>
                <Time at={since} /> (<Age since={since} /> ago)
              </>
            ) : (
              "No traffic yet"
            )}
          </dd>
          {planned_end && (
            <>
              <dt>Planned end</dt>
              <dd>
                <Time at={planned_end} />
              </dd>
            </>
          )}
          <dt>Participants</dt>
          <dd>
            {share(setup.share)} of{" "}
            {setup.audience ? <Diagnostic text={`eligible users (${setup.audience})`} /> : "users"}
          </dd>
          <dt>Split check</dt>
          <dd>
            <Badge tone={tone}>{setup.split ?? "not run"}</Badge> {split}
          </dd>
        </dl>
      </div>
    </Card>
  );
}
