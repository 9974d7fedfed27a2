// One release: where it stands, what it waits for, its evidence, and the commands for it.

import { useState } from "preact/hooks";
import { CommandDialog, type Intent } from "../actions/CommandDialog";
import { COMMANDS, type CommandName, offered } from "../actions/commands";
import { useResource } from "../api/resource";
import type { Schema, Session } from "../api/types";
import { ReleaseCharts } from "../charts/ReleaseCharts";
import { share, words } from "../format";
import { Badge, Bar, Hold, Phase } from "../parts/Badge";
import { Entries } from "../parts/Entries";
import { addressOf, State, Verdict } from "../parts/Experiments";
import { useKeys } from "../parts/keys";
import { Card, Heading, Pending } from "../parts/Layout";
import { Age, Sentence, Time } from "../parts/Text";

type Props = { release: Schema["ServiceDetail"] };

const LOOKS: Partial<Record<CommandName, string>> = { approve: "primary", unlock: "primary", rollback: "drastic" };
const GUARDRAIL_TONES = { within: "good", beyond: "bad", missing: "warn" } as const;

export function Release({ session, service }: { session: Session; service: string }) {
  const detail = useResource<"service">(`services/${service}`, { every: 2000, events: service });
  const history = useResource<"history">(`history?service=${service}`, { every: 30_000, events: service });
  const [intent, setIntent] = useState<Intent>();
  const [release, entries] = [detail.data, history.data?.entries ?? []];
  useKeys({ r: () => release && session.may_operate && setIntent({ name: "rollback", release }) });
  if (!release)
    return (
      <>
        <Heading title={service} />
        <Pending of={detail} />
        {detail.error && <Experiments service={service} />}
      </>
    );

  return (
    <>
      <Heading title={service} tab={`${service} ${words(release.phase)} ${share(release.share)}`}>
        <span role="status" aria-label="Phase">
          <Phase phase={release.phase} />
        </span>
        <span class="muted">
          since <Time at={release.since} />
        </span>
        <div class="buttons end">
          {session.may_operate ? (
            offered(release).map((name) => (
              <button key={name} class={LOOKS[name]} onClick={() => setIntent({ name, release })}>
                {COMMANDS[name].verb}
              </button>
            ))
          ) : (
            <span class="muted">Commands need the role operator.</span>
          )}
        </div>
      </Heading>
      <Pending of={detail} />
      {release.needs_person.map((text) => (
        <p class="notice warn">
          <b>Needs a person:</b> <Sentence text={text} />
        </p>
      ))}
      <Overrides service={service} />
      <Standing release={release} />
      <div class="columns">
        <ReleaseCharts release={release} history={entries} />
        <div class="stack">
          <Triggers release={release} />
          <Experiments service={service} />
          <Details release={release} />
          <SyncLog release={release} />
        </div>
      </div>
      <Card title="History" aside={<a href={`#/history/${service}`}>All entries</a>}>
        {history.data ? <Entries entries={entries.slice(0, 6)} /> : <Pending of={history} />}
      </Card>
      {intent && <CommandDialog {...intent} close={() => setIntent(undefined)} />}
    </>
  );
}

/** With an override, the share is not all that decides where requests go. */
function Overrides({ service }: { service: string }) {
  const { data } = useResource<"overrides">("overrides", { events: false });
  const own = data?.overrides.filter((it) => it.service === service) ?? [];
  return (
    <>
      {own.map(({ field, name, value, actor, reason, since }) => (
        <p class="notice moving">
          <b>Override</b> by {actor} since <Time at={since} /> ({reason}): {words(field)}{" "}
          <code>
            {name}: {JSON.stringify(value)}
          </code>
        </p>
      ))}
    </>
  );
}

function Standing({ release }: Props) {
  const { candidate, build_id, stable, envoys, unconfirmed } = release;
  return (
    <section class="card summary" aria-label="Now">
      <div>
        <p>
          <strong>{share(release.share)}</strong> on {candidate} {build_id && <code>{build_id}</code>}
        </p>
        <Bar percent={release.share} />
        <small>
          {share(100 - release.share)} on {stable} ·{" "}
          <a href="#/envoys">
            {envoys.running} of {envoys.serving} Envoys
          </a>{" "}
          run this
        </small>
      </div>
      <dl>
        <dt>Next</dt>
        <dd>
          <b>
            <Sentence text={release.next} />
          </b>
        </dd>
        <dt>Last move</dt>
        <dd>
          <Sentence text={release.why} />
        </dd>
        {release.holds
          .filter((hold) => !hold.needs_person)
          .map((hold) => (
            <>
              <dt>Held by</dt>
              <dd>
                <Hold hold={hold} /> <Sentence text={hold.text} />
              </dd>
            </>
          ))}
        {release.audiences.map((text) => (
          <>
            <dt>Audience</dt>
            <dd>
              <Sentence text={text} />
            </dd>
          </>
        ))}
        {unconfirmed && (
          <>
            <dt>Waits for</dt>
            <dd>{unconfirmed.join(", ")}</dd>
          </>
        )}
      </dl>
    </section>
  );
}

function Triggers({ release }: Props) {
  return (
    <Card title="Triggers">
      <ul class="stack">
        {release.triggers.map(({ trigger, text, level }) => {
          const percent = Math.floor((level ?? 0) * 100);
          return (
            <li>
              <p class="buttons between">
                <b>{trigger}</b>
                {percent >= 100 ? (
                  <Badge tone="bad">over its limit</Badge>
                ) : (
                  level != null && `${percent}% of its limit`
                )}
              </p>
              <Bar percent={percent} tone={percent >= 100 ? "bad" : percent >= 70 ? "warn" : "good"} />
              <small>{text}</small>
            </li>
          );
        })}
        {release.guardrails.map(({ name, state, text }) => (
          <li>
            <p class="buttons between">
              <b>{name}</b>
              <Badge tone={GUARDRAIL_TONES[state]}>{state}</Badge>
            </p>
            <small>{text}</small>
          </li>
        ))}
        <li>
          <b>By itself</b>
          <small>
            <Sentence text={release.by_itself} />
          </small>
        </li>
      </ul>
    </Card>
  );
}

function Experiments({ service }: { service: string }) {
  const { data } = useResource<"experiments">("experiments", { events: false });
  const own = data?.experiments.filter((it) => it.service === service) ?? [];
  if (own.length === 0) return null;
  return (
    <Card title="Experiments">
      <ul class="stack names">
        {own.map((experiment) => (
          <li class="buttons">
            <a href={addressOf(experiment)}>{experiment.name}</a>
            <State state={experiment.state} />
            {experiment.verdict && <Verdict verdict={experiment.verdict} state={experiment.state} />}
          </li>
        ))}
      </ul>
    </Card>
  );
}

/** Latencies, failures by kind and by route, and the users who are set aside. */
function Details({ release: { details } }: Props) {
  if (details.length === 0) return null;
  return (
    <Card title="Details">
      <ul class="stack">
        {details.map(({ topic, text, holds }) => (
          <li>
            <p class="buttons between">
              <b>{topic}</b>
              {holds && <Badge tone="warn">holds the ramp</Badge>}
            </p>
            <small>{text}</small>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function SyncLog({ release: { sync_log: log, writes, candidate } }: Props) {
  return (
    <Card title="Sync log">
      {log.top === 0 ? (
        <small>{candidate} has logged no writes.</small>
      ) : (
        <dl>
          <dt>Waiting</dt>
          <dd>
            {log.waiting}
            {log.oldest && (
              <>
                , the oldest for <Age since={log.oldest} />
              </>
            )}
          </dd>
          <dt>Applied</dt>
          <dd>
            {log.applied} of {log.top}
          </dd>
          <dt>Writes go to</dt>
          <dd>{words(writes)}</dd>
        </dl>
      )}
    </Card>
  );
}
