// Reserves the idle slot, releases a build there, or returns to the previous one.

import { useState } from "preact/hooks";
import { send } from "../api/client";
import type { Schema } from "../api/types";
import { ReasonDialog } from "./ReasonDialog";

export type BuildAction = Schema["BuildAction"] | "retry";

export const BUILD_ACTIONS: Record<BuildAction, { verb: string; reasons: string[] }> = {
  reserve: { verb: "Reserve slot", reasons: ["Manual deployment"] },
  release: { verb: "Release build", reasons: ["Deployment finished"] },
  retry: { verb: "Retry build", reasons: ["Unrelated failure"] },
  undo: { verb: "Undo release", reasons: ["Users see errors"] },
};

export const OFFERED: Record<Schema["SlotUsage"], BuildAction[]> = {
  free: ["reserve", "release"],
  previous: ["reserve", "undo"],
  reserved: ["release"],
  candidate: [],
  failed: ["reserve", "retry"],
};

const described = ({ name, build }: Schema["SlotsView"]["spare"]) => (build ? `build ${build} on ${name}` : name);

export function BuildDialog(props: { action: BuildAction; slots: Schema["SlotsView"]; close: () => void }) {
  const { action, close } = props;
  // The slots may swap while the dialog is open. The controller then refuses the release.
  const [{ service, stable, spare }] = useState(props.slots);
  const [build, setBuild] = useState(action === "retry" ? (spare.build ?? "") : "");
  const { verb, reasons } = BUILD_ACTIONS[action];
  const act = async (reason: string) => {
    const command = action === "retry" ? "release" : action;
    const target = command === "release" && { build: build.trim(), slot: spare.name, retry: action === "retry" };
    // An undo that names its build is the same however many operators send it.
    const body = { command, ...target, ...(command === "undo" && { build: spare.build }), reason };
    const after = await send<"build_command">("POST", `services/${service}/builds`, body);
    const isKnown = target && after.usage !== "candidate";
    return `${service}: ${isKnown ? "this build was already released; " : ""}${after.text}.`;
  };
  const effects: Record<BuildAction, string> = {
    reserve: `No pipeline can deploy to ${spare.name} for 30 minutes, and you can no longer return to its current build.`,
    release: `The build that you have deployed to ${spare.name} becomes the candidate.`,
    retry: `Build ${build} on ${spare.name} starts its ramp again.`,
    undo: `All users return from ${described(stable)} to ${described(spare)} at once.`,
  };
  return (
    <ReasonDialog title={`${verb}: ${service}`} isDrastic={action === "undo"} {...{ verb, reasons, act, close }}>
      {action === "release" && (
        <label>
          Build ID
          <input
            required
            autofocus
            maxLength={200}
            value={build}
            onInput={(event) => setBuild(event.currentTarget.value)}
          />
        </label>
      )}
      <p id="preview" class="preview">
        {effects[action]}
      </p>
    </ReasonDialog>
  );
}
