// Stops, ships or resumes an experiment.

import { useState } from "preact/hooks";
import { send } from "../api/client";
import type { Experiment, Schema } from "../api/types";
import { Sentence } from "../parts/Text";
import { verdictText, winnerOf } from "../parts/verdicts";
import { ReasonDialog } from "./ReasonDialog";

export type Action = Schema["ExperimentAction"];

export const ACTIONS: Record<Action, { verb: string; reasons: string[] }> = {
  ship: { verb: "Ship", reasons: ["Clear winner", "Same result, simpler code"] },
  resume: { verb: "Resume", reasons: ["The fault is fixed", "More data is needed"] },
  stop: { verb: "Stop", reasons: ["Harmful to users", "No improvement"] },
};

/** A person confirms an automatic stop by repeating it, so that stays on offer while it needs a person. */
export function offered({ state, serves, groups, needs_person }: Experiment): Action[] {
  const mayResume = state !== "running" || groups.some((it) => it.stopped);
  const mayStop = serves !== groups[0]?.name || needs_person.length > 0;
  return (["ship", "resume", "stop"] as const).filter((it) => ({ ship: true, resume: mayResume, stop: mayStop })[it]);
}

function groupsFor(command: Action, { state, serves, groups, needs_person }: Experiment) {
  if (command === "ship") return groups.filter((it) => state !== "shipped" || it.name !== serves);
  if (command === "resume" || state !== "running") return [];
  return groups.slice(1).filter((it) => !it.stopped || needs_person.length > 0);
}

export function ExperimentDialog(props: { command: Action; experiment: Experiment; close: () => void }) {
  const { command, close } = props;
  // The choice must not change under the pointer when a new verdict arrives.
  const [seen] = useState(props.experiment);
  const { service, name, verdict } = seen;
  const names = groupsFor(command, seen).map((it) => it.name);
  const hasDefault = command === "ship" && !verdict?.needs_review;
  const [group, setGroup] = useState((hasDefault && names.find((it) => it === winnerOf(seen))) || "");
  const { verb, reasons } = ACTIONS[command];
  const act = async (reason: string) => {
    const path = `services/${service}/experiments/${name}/commands`;
    // A stop always applies. Nothing else may overrule one that the operator has not seen.
    const stopped = seen.groups.filter((it) => it.stopped).map((it) => it.name);
    const precondition = command !== "stop" && { if_state: seen.state, if_stopped: stopped };
    const body = { command, group: group || null, reason, ...precondition };
    const after = await send<"experiment_command">("POST", path, body);
    if (after.serves) return `${name} is ${after.state}, and all participants get ${after.serves}.`;
    return group ? `Group ${group} of ${name} is stopped.` : `${name} is running again.`;
  };
  return (
    <ReasonDialog
      title={`${verb}: ${name} on ${service}`}
      isDrastic={command === "stop"}
      {...{ verb, reasons, act, close }}
    >
      {(command === "ship" || names.length > 0) && (
        <label>
          Group
          <select required={command === "ship"} value={group} onChange={(event) => setGroup(event.currentTarget.value)}>
            <option value="">{command === "ship" ? "Choose a group" : "The whole experiment"}</option>
            {names.map((it) => (
              <option value={it}>{it === winnerOf(seen) ? `${it} (the winner)` : it}</option>
            ))}
          </select>
        </label>
      )}
      <div id="preview" class="preview" aria-live="polite">
        <p>{effect(command, group, seen)}</p>
        {verdict && (
          <p class="muted">
            Verdict: <Sentence text={verdictText(seen)} />
          </p>
        )}
      </div>
    </ReasonDialog>
  );
}

function effect(command: Action, group: string, { groups, state }: Experiment) {
  const all = state === "running" ? "The experiment ends, and all participants" : "From now on, all participants";
  const first = groups[0]?.name;
  if (command === "resume") return "All participants return to their groups, and measurement continues.";
  if (command === "ship") return `${all} get ${group || "the group that you choose"}.`;
  const goesOn = group && groups.slice(1).some((it) => it.name !== group && !it.stopped);
  return goesOn ? `Participants in ${group} get ${first}. The other groups continue.` : `${all} get ${first}.`;
}
