// A command to a release: what it would do, and that it holds only for the release as the person saw it.

import { useEffect, useState } from "preact/hooks";
import { type ApiError, get, send } from "../api/client";
import type { Resource } from "../api/resource";
import { type Release, type Schema, detailOf } from "../api/types";
import { share } from "../format";
import { Bar, PHASE_TONES, Phase } from "../parts/Badge";
import { Diagnostic, Sentence } from "../parts/Text";
import { COMMANDS, type CommandName, isHeld } from "./commands";
import { ReasonDialog } from "./ReasonDialog";

/** A command, and the release that was on the screen when the person chose it. */
export interface Intent {
  name: CommandName;
  release: Release;
}

export function CommandDialog({ name, release, close }: Intent & { close: () => void }) {
  const [seen, setSeen] = useState(release);
  const [weight, setWeight] = useState(String(release.share));
  const [force, setForce] = useState(false);
  const { verb, effect, reasons } = COMMANDS[name];
  const path = `services/${seen.service}`;
  const command = commandFor(name, Number(weight));
  const after = usePreview(seen, command);
  // The ramp may take a step while an operator types, and is then all the more to be stopped.
  const isStop = name === "rollback" || name === "pause";
  const basis = isStop ? subject : essence;

  const refuseIfChanged = async () => {
    // A rollback must not depend on a read.
    const now = await (name === "rollback" ? get<"service">(path, 1000).catch(() => seen) : get<"service">(path));
    if (basis(now) === basis(seen)) return;
    setSeen(now);
    throw new Error(
      `${await whoWasFaster(now)}. Your command was not applied. Confirm again to apply it to the new state.`,
    );
  };
  const act = async (reason: string) => {
    // The controller checks phase and share together with the command. Build and holds can only be checked before it.
    await refuseIfChanged();
    const body = { command, reason, force, ...(!isStop && { if_phase: seen.phase, if_weight: seen.share }) };
    const answer = await send<"command">("POST", `${path}/commands`, body).catch(async (error: ApiError) => {
      if (error.status === 409) await refuseIfChanged();
      throw error;
    });
    return `${seen.service}: ${answer.done}`;
  };

  return (
    <ReasonDialog title={`${verb}: ${seen.service}`} isDrastic={name === "rollback"} {...{ verb, reasons, act, close }}>
      {name === "set_weight" && (
        <label>
          Share of {seen.candidate} (%)
          <input
            type="number"
            min={0}
            max={100}
            step={0.001}
            required
            autofocus
            value={weight}
            onInput={(event) => setWeight(event.currentTarget.value)}
          />
        </label>
      )}
      {name === "set_weight" && hasFailed(seen) && (
        <label>
          <input type="checkbox" checked={force} onChange={(event) => setForce(event.currentTarget.checked)} />
          Give it users even if it has failed
        </label>
      )}
      <div id="preview" class="preview" aria-live="polite">
        <p>{effect}</p>
        <div class="standings">
          <Standing label="Now" release={seen} />
          {after.data && <Standing label="After" release={after.data} />}
        </div>
        {after.data && (
          <p class="muted">
            Next: <Diagnostic text={after.data.next} />
          </p>
        )}
        {after.error && (
          <p class="notice warn">
            Not possible now: <Sentence text={after.error.message} />
          </p>
        )}
      </div>
    </ReasonDialog>
  );
}

function commandFor(name: CommandName, weight: number): Schema["Command"] {
  if (name === "rollback") return { rollback: { force: false } };
  if (name === "set_weight") return { set_weight: weight };
  return name === "retry" ? "promote" : name;
}

function Standing({ label, release }: { label: string; release: Release }) {
  return (
    <p class="standing">
      <b>{label}</b>{" "}
      <span>
        <Phase phase={release.phase} holds={release.holds} share={release.share} />
      </span>{" "}
      <Bar percent={release.share} />{" "}
      <span>
        {release.candidate} at {share(release.share)}
      </span>
    </p>
  );
}

function usePreview(seen: Release, command: Schema["Command"]) {
  const [preview, setPreview] = useState<Resource<Release>>({});
  useEffect(() => {
    let isWanted = true;
    setPreview({});
    send<"preview_command">("POST", `services/${seen.service}/commands/preview`, { command }).then(
      (data) => isWanted && setPreview({ data }),
      (error) => isWanted && setPreview({ error }),
    );
    return () => void (isWanted = false);
  }, [seen, JSON.stringify(command)]);
  return preview;
}

const hasFailed = ({ phase }: Release) => PHASE_TONES[phase] === "bad";

/** What a stop is meant for. */
const subject = (release: Release) => [release.candidate, release.build_id, hasFailed(release)].join();

/** What a decision about a release rests on. The text of a pause says whose it is. */
function essence(release: Release) {
  const { candidate, build_id, phase, share, holds } = release;
  const pause = holds.find((hold) => hold.by === "paused");
  return [
    candidate,
    build_id,
    phase,
    share,
    pause?.text,
    isHeld(release, "approval"),
    isHeld(release, "locked"),
  ].join();
}

async function whoWasFaster({ service }: Release) {
  const history = await get<"history">(`history?service=${service}&limit=10`).catch(() => undefined);
  const last = history?.entries.find((entry) => ["command", "transition", "begun"].includes(entry.kind));
  return last
    ? `${last.actor ?? "ombre"} changed the release first: ${detailOf(last).text}`
    : "The release has changed";
}
