// The slots of a service, and the commands of `ombre release`.

import { useState } from "preact/hooks";
import { BUILD_ACTIONS, type BuildAction, BuildDialog, OFFERED } from "../actions/BuildDialog";
import type { Schema } from "../api/types";
import { Card } from "../parts/Layout";
import { MemberOf } from "../parts/MemberOf";
import { Sentence, Verbatim } from "../parts/Text";

/** No button can help while users return to home, because the earlier build has to be deployed again. */
const wayBack = ({ service, previous }: Schema["BuildsStatus"]) =>
  "Both slots run this build, so a rollback would move no user off it. To go back, run " +
  `\`ombre release ${service} --undo --build ${previous ?? "BUILD"} -- DEPLOY\`.`;

export function Builds({ view, mayOperate }: { view: Schema["BuildsStatus"]; mayOperate: boolean }) {
  const [action, setAction] = useState<BuildAction>();
  // Undoing an undo would bring the bad build back.
  const isUndone = view.builds.some(({ id, state }) => id === view.spare.build && state === "undone");
  const offered = OFFERED[view.can_undo ? "previous" : view.usage].filter((name) => name !== "undo" || !isUndone);
  const buttons = mayOperate && (
    <div class="buttons">
      {offered.map((name) => (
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
      {view.home === "returning" && (
        <p>
          <Sentence text={wayBack(view)} />
        </p>
      )}
      {action && <BuildDialog action={action} slots={view} close={() => setAction(undefined)} />}
    </Card>
  );
}

/** The services whose slots wait for the next build. */
export function IdleSlots({ slots, fronts }: { slots: Schema["SlotsView"][]; fronts: Map<string, string> }) {
  return (
    <Card title="Between releases">
      <ul class="names">
        {slots.map(({ service, text }) => (
          <li key={service}>
            <a href={`#/release/${service}`}>{service}</a>
            {fronts.has(service) && ", "}
            <MemberOf front={fronts.get(service)} />: <Verbatim text={text} />
          </li>
        ))}
      </ul>
    </Card>
  );
}
