// What happened to one service or to all, and why.

import { useCallback, useState } from "preact/hooks";
import type { HistoryEntry } from "../api/types";
import { actionsOf, searchTextOf } from "../logs/actions";
import { Entries } from "../logs/Entries";
import { useLog } from "../logs/log";
import { LogCard } from "../logs/LogCard";
import { matcher } from "../logs/search";
import { Choice, Heading, Search } from "../parts/Layout";

const KINDS = {
  All: "",
  Transitions: "transition",
  Commands: "command",
  Builds: "build",
  Edits: "policy",
  Alerts: "alert",
  Experiments: "experiment",
};

export function History({ service }: { service: string }) {
  const [kind, setKind] = useState("");
  const [search, setSearch] = useState("");
  const select = useCallback(
    (entries: HistoryEntry[]) => {
      const matches = matcher(search);
      return actionsOf(entries).filter((action) => !search || matches(searchTextOf(action)));
    },
    [search],
  );
  const log = useLog("history", { service, kind }, select);
  return (
    <>
      <Heading title={service ? `History of ${service}` : "History"} />
      <div class="filters">
        <Search label="Search the history" hint="Search by service, user or text" onSearch={setSearch} />
        <Choice label="Kind" options={KINDS} value={kind} choose={setKind} />
      </div>
      <LogCard log={log} isFiltered={!!(search || kind)}>
        <Entries actions={log.rows ?? []} named />
      </LogCard>
    </>
  );
}
