// The releases of a service before the current one, and how each ended.

import { useState } from "preact/hooks";
import { useResource } from "../api/resource";
import { detailOf } from "../api/types";
import { share } from "../format";
import { Badge, PHASE_TONES } from "../parts/Badge";
import { Card, Table } from "../parts/Layout";
import { Sentence, Time, Verbatim } from "../parts/Text";
import { type Attempt, isReturn } from "./attempts";

const PAGE = 5;

/** `attempts` is newest first, and begins with the current release if there is one. */
export function EarlierReleases(props: { service: string; attempts: Attempt[]; hasCurrent: boolean }) {
  const { service, attempts, hasCurrent } = props;
  const [shown, setShown] = useState(PAGE);
  const rows = attempts
    .map((attempt, index) => <Row key={attempt.id} {...{ service, attempt }} next={attempts[index - 1]} />)
    .filter((_, index) => !isReturn(attempts, index))
    .slice(hasCurrent ? 1 : 0);
  if (rows.length === 0) return null;
  return (
    <Card title="Earlier releases">
      <div class="records">
        <Table label="List of earlier releases" columns={["Release", "Started", "Result", "Last change"]}>
          {rows.slice(0, shown)}
        </Table>
      </div>
      {rows.length > shown && <button onClick={() => setShown(shown + PAGE)}>Show older releases</button>}
    </Card>
  );
}

function Row({ service, attempt, next }: { service: string; attempt: Attempt; next?: Attempt }) {
  const path = `history?service=${service}&kind=transition&limit=1${next ? `&before=${next.id}` : ""}`;
  const { data } = useResource<"history">(path, { every: 600_000, events: false });
  const last = data?.entries.find((entry) => entry.id > attempt.id);
  const { transition, text } = last ? detailOf(last) : {};
  const [phase, percent] = [transition?.to ?? attempt.phase, transition?.to_share ?? attempt.share];
  const Text = last?.actor ? Verbatim : Sentence;
  return (
    <tr>
      <th scope="row">
        {attempt.stable} → {attempt.candidate} {attempt.build_id && <code>{attempt.build_id}</code>}
      </th>
      <td class="muted">
        <Time at={attempt.at} />
      </td>
      <td>
        {!data ? (
          "…"
        ) : PHASE_TONES[phase] === "bad" && phase !== "aborted" ? (
          <Badge tone="bad">rolled back</Badge>
        ) : percent === 100 ? (
          <Badge tone="good">completed</Badge>
        ) : (
          <Badge tone="plain">ended at {share(percent)}</Badge>
        )}
      </td>
      <td class="muted wide">{data && <Text text={text ?? "No changes."} />}</td>
    </tr>
  );
}
