// The history as a list, with one row for each action.

import { ROLLBACK } from "../api/phases";
import { type HistoryEntry, detailOf } from "../api/types";
import { words } from "../format";
import { Badge, Phase, type Tone } from "../parts/Badge";
import { addressOf } from "../parts/Experiments";
import { Empty } from "../parts/Layout";
import { Sentence, Time, Verbatim } from "../parts/Text";
import { type Action, entriesOf, textsOf } from "./actions";
import { Evidence, Exemplars, Fields } from "./EntryDetails";

const TONES: Record<string, Tone> = { alert: "warn", refused: "warn", promoted: "good" };
/** The alerts about a version's health have their own badges, because one of them is good news. */
const HEALTH_ALERTS = new Map<unknown, [Tone, string]>([
  ["version_failing", ["bad", "version failing"]],
  ["stable_failing", ["bad", "stable failing"]],
  ["version_degraded", ["warn", "version degraded"]],
  ["takeover_reverted", ["bad", "failover limited"]],
  ["version_recovered", ["good", "version recovered"]],
]);

/** `named` adds the service to each row. */
export function Entries({ actions, named }: { actions: Action[]; named?: boolean }) {
  if (actions.length === 0) return <Empty>No entries yet.</Empty>;
  return (
    <ol class="entries">
      {actions.map((action) => (
        <Row key={action.cause.id} action={action} named={named} />
      ))}
    </ol>
  );
}

function Row({ action, named }: { action: Action; named?: boolean }) {
  const { cause } = action;
  const { change, experiment, alert } = detailOf(cause);
  const [tone, label] = HEALTH_ALERTS.get(alert) ?? [TONES[cause.kind] ?? "plain", words(cause.kind)];
  const move = entriesOf(action).findLast((it) => it.kind === "transition");
  const { transition, judgement, guardrails, exemplars } = move ? detailOf(move) : detailOf(cause);
  // The later moves of a rollback repeat the cause of its first, but store the figures of a later window.
  const repeatsCause = transition && ROLLBACK.includes(transition.from) && ROLLBACK.includes(transition.to);
  const [text, ...effects] = textsOf(action);
  const Text = quotesUsers(cause) ? Verbatim : Sentence;
  const address = experiment ? addressOf({ service: cause.service, name: experiment }) : `#/release/${cause.service}`;
  return (
    <li>
      <Time at={cause.at} />
      <span>
        {transition && (move === cause || transition.to !== transition.from) ? (
          <Phase phase={transition.to} />
        ) : (
          <Badge tone={tone}>{label}</Badge>
        )}
      </span>
      <div>
        {named && cause.service !== "*" && (
          <>
            <a href={address}>{cause.service}</a>{" "}
          </>
        )}
        <Text text={text} />
        {effects.map((effect) => (
          <small>
            <Sentence text={effect} />
          </small>
        ))}
        {judgement && !repeatsCause && <Evidence judgement={judgement} guardrails={guardrails} />}
        {exemplars && (
          <details>
            <summary>Failed requests</summary>
            <Exemplars exemplars={exemplars} />
          </details>
        )}
        {!!change?.fields?.length && <Fields fields={change.fields} />}
      </div>
    </li>
  );
}

/** Whether the entry's sentence contains a reason, a gate's response or values from the policy. */
const quotesUsers = ({ actor, kind }: HistoryEntry) => !!actor || kind === "gate" || kind === "policy";
