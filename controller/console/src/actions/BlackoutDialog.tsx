// Begins or ends a blackout of all releases.

import { useState } from "preact/hooks";
import { send } from "../api/client";
import type { Schema } from "../api/types";
import { dateTime, plural } from "../format";
import { Choice } from "../parts/Layout";
import { ReasonDialog } from "./ReasonDialog";

const HOURS = { "1 h": 1, "4 h": 4, "12 h": 12, "1 day": 24, "3 days": 72 };

export function BlackoutDialog(props: { blackout?: Schema["OverrideEntry"]; ramping: number; close: () => void }) {
  const [seen] = useState(props.blackout);
  const [opened] = useState(Date.now);
  const [hours, setHours] = useState(1);
  const until = opened + hours * 3_600_000;
  const verb = seen ? "End blackout" : "Start blackout";
  const reasons = seen ? ["Incident resolved"] : ["Ongoing incident", "Peak traffic"];
  const act = async (reason: string) => {
    const body = { reason, blackout: seen ? null : { until }, if_blackout_since: seen?.since ?? 0 };
    await send<"patch_overrides">("PATCH", "overrides", body);
    return seen ? "The blackout has ended." : "The blackout has started.";
  };
  return (
    <ReasonDialog title={verb} close={props.close} {...{ verb, reasons, act }}>
      {!seen && <Choice label="Duration" options={HOURS} value={hours} choose={setHours} />}
      <div id="preview" class="preview" aria-live="polite">
        <p class="verbatim">
          {seen
            ? `Releases continue according to their policies. ${seen.actor} started the blackout: ${seen.reason}`
            : `No release advances until ${dateTime(until, "local")} local time (${dateTime(until, "utc")} UTC). Automatic rollbacks are not affected.`}
        </p>
        <p class="muted">{plural(props.ramping, "release")} in progress</p>
      </div>
    </ReasonDialog>
  );
}
