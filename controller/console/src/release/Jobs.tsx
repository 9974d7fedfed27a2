// The runs of `ombre release` that have not ended, each of which an operator can cancel.

import { useState } from "preact/hooks";
import { ReasonDialog } from "../actions/ReasonDialog";
import { send } from "../api/client";
import type { Schema } from "../api/types";
import { Badge, type Tone } from "../parts/Badge";
import { Card } from "../parts/Layout";
import { Time, Verbatim } from "../parts/Text";

type Job = Schema["JobView"];

const TONES: Record<string, Tone> = { queued: "plain", draining: "plain", ending: "warn" };

export function Jobs({ jobs, mayOperate }: { jobs: Job[]; mayOperate: boolean }) {
  const [cancelled, setCancelled] = useState<Job>();
  // The dialog stays open when its job ends meanwhile.
  const dialog = cancelled && <CancelDialog job={cancelled} close={() => setCancelled(undefined)} />;
  return (
    <>
      {jobs.length > 0 && (
        <Card title="Jobs">
          <ul class="names stack">
            {jobs.map((job) => (
              <li key={job.id} class="buttons">
                <Badge tone={TONES[job.stage] ?? "moving"}>{job.stage.replace("_", " ")}</Badge>
                <span>
                  <Verbatim text={job.text} />, since <Time at={job.since} />
                </span>
                {mayOperate && (
                  <button
                    class="end"
                    aria-label={`Cancel the job of ${job.build ?? job.id}`}
                    onClick={() => setCancelled(job)}
                  >
                    Cancel
                  </button>
                )}
              </li>
            ))}
          </ul>
        </Card>
      )}
      {dialog}
    </>
  );
}

function CancelDialog({ job: { service, build }, close }: { job: Job; close: () => void }) {
  const act = async (reason: string) => {
    const { text } = await send<"cancel_job">("POST", `services/${service}/jobs/cancel`, { build, reason });
    return `${service}: ${text}.`;
  };
  const reasons = ["The deployment hangs", "Wrong build"];
  return (
    <ReasonDialog title={`Cancel job: ${service}`} verb="Cancel job" isDrastic {...{ reasons, act, close }}>
      <p id="preview" class="preview">
        The job's command is stopped, and the job exits with 2. Build {build} is rolled back unless it is promoted.
      </p>
    </ReasonDialog>
  );
}
