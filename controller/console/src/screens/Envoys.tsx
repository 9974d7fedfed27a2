// What each Envoy runs. Those with a problem come first.

import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import type { Schema } from "../api/types";
import { Badge, type Tone } from "../parts/Badge";
import { Empty, Heading, PAGE, Pending, Table } from "../parts/Layout";
import { Sentence, Time } from "../parts/Text";

type Envoy = Schema["EnvoyView"];
type Finding = [tone: Tone, name: string, text: string];

export function Envoys() {
  const envoys = useResource<"envoys">("envoys", { events: false });
  const [search, setSearch] = useState("");
  const [pages, setPages] = useState(1);
  const all = envoys.data?.envoys.map((envoy) => ({ envoy, found: findings(envoy) })) ?? [];
  const shown = all.filter(({ envoy, found }) =>
    [envoy.name, ...found.map(([, name]) => name)].join(" ").includes(search),
  );
  shown.sort((a, b) => b.found.length - a.found.length);
  const troubled = all.filter(({ found }) => found.length > 0).length;
  return (
    <>
      <Heading title="Envoys">
        {envoys.data && (
          <span class="muted">
            {all.length} known, {troubled} with a problem
          </span>
        )}
        <div class="buttons end">
          <input
            type="search"
            aria-label="Filter Envoys"
            placeholder="Filter by name or problem"
            onInput={(event) => setSearch(event.currentTarget.value)}
          />
        </div>
      </Heading>
      <Pending of={envoys} />
      {envoys.data && (
        <div class="card">
          {shown.length === 0 ? (
            <Empty>
              No Envoy here. <code>ombre doctor</code> says why one does not connect.
            </Empty>
          ) : (
            <Table label="Envoys" columns={["Envoy", "State", "Runs", "Policy of", "Decisions of", "Last seen"]}>
              {shown.slice(0, pages * PAGE).map((row) => (
                <Row {...row} />
              ))}
            </Table>
          )}
          {shown.length > pages * PAGE && (
            <button onClick={() => setPages(pages + 1)}>Show more of {shown.length}</button>
          )}
        </div>
      )}
    </>
  );
}

function Row({ envoy, found }: { envoy: Envoy; found: Finding[] }) {
  // A revision is the time of its publication, unless the Envoy reports one that this controller never published.
  const revision = (at?: number | null) => <td>{!at ? "–" : at > 2 * Date.now() ? at : <Time at={at} />}</td>;
  return (
    <tr>
      <th scope="row">
        {envoy.name}
        <small>
          {envoy.xds ? "xDS" : "long poll"}
          {envoy.workers ? `, ${envoy.workers} workers` : ""}
        </small>
      </th>
      <td>
        {found.length === 0 && <Badge tone={envoy.presence === "left" ? "plain" : "good"}>{envoy.presence}</Badge>}
        {found.map(([tone, name]) => (
          <>
            <Badge tone={tone}>{name}</Badge>{" "}
          </>
        ))}
      </td>
      <td class="wide">
        {envoy.runs}
        {found.map(([, , text]) => (
          <small>
            <Sentence text={text} />
          </small>
        ))}
      </td>
      {revision(envoy.applied.policy)}
      {revision(envoy.applied.decisions)}
      <td>
        <Time at={envoy.last_seen} />
      </td>
    </tr>
  );
}

function findings(envoy: Envoy): Finding[] {
  if (envoy.presence === "left") return [];
  const types = envoy.xds?.streams.flatMap((stream) => Object.values(stream.types));
  const refusal = types?.find((type) => type.refused)?.refused?.text;
  const all: [unknown, ...Finding][] = [
    [refusal, "bad", "refusing", `It refuses its configuration: ${refusal}`],
    [envoy.ahead, "bad", "ahead", "It ignores this controller, until `ombre recover`."],
    [envoy.presence === "silent", "bad", "silent", "It disappeared without closing its connections."],
    [envoy.presence === "unconfirmed", "warn", "unconfirmed", "It has confirmed no document yet."],
    [envoy.behind_since, "warn", "behind", `It has lacked the newest decisions since ${envoy.behind_since}.`],
    [envoy.rejected, "warn", "has refused", `Its filter has refused ${envoy.rejected} documents.`],
    [envoy.reads !== "all", "warn", "other release", "It gets no policy until it has this release's filter."],
    [!envoy.has_statistics, "warn", "unseen", "Its statistics are not read, so no ramp takes a step."],
  ];
  return all.filter(([holds]) => holds).map(([, ...finding]) => finding);
}
