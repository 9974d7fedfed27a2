// What happened to one service or to all, and why.

import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import { Entries } from "../parts/Entries";
import { Choice, Heading, PAGE, Pages, Pending } from "../parts/Layout";

const KINDS = { All: "", Transitions: "transition", Commands: "command", Alerts: "alert", Experiments: "experiment" };

export function History({ service }: { service: string }) {
  const [{ kind, before }, setQuery] = useState<{ kind: string; before?: number }>({ kind: "" });
  const query = Object.entries({ service, kind, before, limit: PAGE }).flatMap(([name, value]) =>
    value ? `${name}=${value}` : [],
  );
  const history = useResource<"history">(`history?${query.join("&")}`, { events: service });
  const entries = history.data?.entries;
  return (
    <>
      <Heading title={service ? `History of ${service}` : "History"}>
        <div class="buttons end">
          <Choice label="Kind" options={KINDS} value={kind} choose={(kind) => setQuery({ kind })} />
        </div>
      </Heading>
      <Pending of={history} />
      {entries && (
        <div class="card">
          <Entries entries={entries} named />
        </div>
      )}
      <Pages entries={entries ?? []} before={before} go={(before) => setQuery({ kind, before })} />
    </>
  );
}
