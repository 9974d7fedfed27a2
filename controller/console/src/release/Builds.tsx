// The slots of a service, its recent builds, and the commands of `ombre release`.

import { useState } from "preact/hooks";
import { BUILD_ACTIONS, type BuildAction, BuildDialog, OFFERED } from "../actions/BuildDialog";
import type { Schema } from "../api/types";
import { Badge, type Tone } from "../parts/Badge";
import { Card } from "../parts/Layout";
import { Time, Verbatim } from "../parts/Text";

const MOST_BUILDS = 8;
const TONES: Record<Schema["BuildState"], Tone> = {
  running: "moving",
  promoted: "good",
  failed: "bad",
  undone: "warn",
};

export function Builds({ view, mayOperate }: { view: Schema["BuildsStatus"]; mayOperate: boolean }) {
  const [action, setAction] = useState<BuildAction>();
  const buttons = mayOperate && (
    <div class="buttons">
      {OFFERED[view.can_undo ? "previous" : view.usage].map((name) => (
        <button key={name} onClick={() => setAction(name)}>
          {BUILD_ACTIONS[name].verb}
        </button>
      ))}
    </div>
  );
  return (
    <Card title="Builds" aside={buttons}>
      <p>
        <Verbatim text={view.text} />
      </p>
      <ul class="names">
        {view.builds.slice(0, MOST_BUILDS).map(({ id, slot, state, since }) => (
          <li key={id}>
            <Badge tone={TONES[state]}>{state}</Badge> <code>{id}</code> on {slot}, <Time at={since} />
          </li>
        ))}
      </ul>
      {action && <BuildDialog action={action} slots={view} close={() => setAction(undefined)} />}
    </Card>
  );
}

/** The services whose slots wait for the next build. */
export function IdleSlots({ slots }: { slots: Schema["SlotsView"][] }) {
  return (
    <Card title="Between releases">
      <ul class="names">
        {slots.map(({ service, text }) => (
          <li key={service}>
            <a href={`#/release/${service}`}>{service}</a>: <Verbatim text={text} />
          </li>
        ))}
      </ul>
    </Card>
  );
}
