// The commands that the console offers, and when. The release itself decides whether it follows one.

import { SWITCHING } from "../api/phases";
import type { PhaseState, Release as Summary, Schema } from "../api/types";

type Release = Summary & Partial<Pick<Schema["ServiceDetail"], "judgement" | "state" | "ramp" | "audiences">>;

interface Offer {
  verb: string;
  effect: string;
  reasons: string[];
  fits: (release: Release) => boolean;
}

export const isHeld = (release: Release, by: string) => release.holds.some((hold) => hold.by === by);
/** A breach of the policy's limits cannot be accepted. Of the suspicions, only a changed shape is none. */
const isDifference = ({ check, level }: Schema["Finding"]) =>
  level === "hold" || level === "test" || (level === "suspect" && check === "shape");
const isStopped = (release: Release) => isHeld(release, "paused") || release.phase === "aborted";

const phaseOf = ({ state }: Release) => (state?.phase ?? {}) as PhaseState;
const mayMove = (release: Release) => !isHeld(release, "locked") && !SWITCHING.includes(release.phase);
const mayRaise = (release: Release) =>
  mayMove(release) && !["closed", "no host", "candidate's breaker"].some((by) => isHeld(release, by));
const isRolledBack = ({ phase }: Release) => phase === "failed_back" || phase === "returning";
const isHealthy = (release: Release) =>
  ["stable", "ramping", "verifying"].includes(release.phase) || !!phaseOf(release).quiet;
/** At 0%, a shadow or an audience can still reach the candidate. */
const hasTraffic = (release: Release) =>
  release.share > 0 || !!phaseOf(release).shadow || (release.phase === "stable" && !!release.audiences?.length);

export const COMMANDS = {
  approve: {
    verb: "Approve",
    effect: "The release advances as soon as its checks pass.",
    reasons: ["Metrics look good", "Tested manually"],
    fits: (release) => isHeld(release, "approval") && (isHealthy(release) || release.phase === "failed_back"),
  },
  accept: {
    verb: "Accept",
    effect: "The current differences stop blocking this build. Automatic rollbacks are not affected.",
    reasons: ["The change is intended"],
    fits: (release) =>
      !isRolledBack(release) && !!(release.judgement?.findings as Schema["Finding"][] | undefined)?.some(isDifference),
  },
  unlock: {
    verb: "Unlock",
    effect: "The rollback count is reset, and the candidate can be retried.",
    reasons: ["The cause is fixed"],
    fits: (release) => isHeld(release, "locked"),
  },
  follow_policy: {
    verb: "Follow policy",
    effect: "The candidate gets the weight from the policy and follows later edits of it.",
    reasons: ["The edit is intended"],
    fits: (release) => isHeld(release, "pending edit") && mayMove(release),
  },
  resume: {
    verb: "Resume",
    effect: "The release continues according to its policy.",
    reasons: ["The cause is fixed", "False alarm"],
    fits: (release) => (release.phase === "aborted" ? mayMove(release) : isStopped(release)),
  },
  promote: {
    verb: "Promote",
    effect: "The release advances to its next step now, without waiting for its checks.",
    reasons: ["Metrics look good", "Tested manually"],
    fits: (release) =>
      isHealthy(release) && mayRaise(release) && release.share < (release.ramp?.steps.at(-1)?.weight ?? 100),
  },
  retry: {
    verb: "Retry now",
    effect: "The release starts over without waiting for the cool-down.",
    reasons: ["The cause is fixed", "False alarm"],
    // A build in a slot is retried from the list of builds.
    fits: (release) => isRolledBack(release) && mayRaise(release) && !release.state?.serial,
  },
  pause: {
    verb: "Pause",
    effect: "The release stops advancing. Automatic rollbacks are not affected.",
    reasons: ["Investigating a problem", "Unrelated incident"],
    fits: (release) =>
      !isStopped(release) && !isHeld(release, "failed") && !(release.phase === "stable" && release.share === 100),
  },
  set_weight: {
    verb: "Set weight",
    effect: "The candidate gets this share and keeps it, even during a blackout.",
    reasons: ["More traffic is needed", "Reducing risk"],
    fits: mayMove,
  },
  rollback: {
    verb: "Roll back",
    effect: "The stable version gets all traffic until an operator resumes or retries the release.",
    reasons: ["Users see errors", "High latency", "As a precaution"],
    fits: (release) => hasTraffic(release) && !SWITCHING.includes(release.phase),
  },
} satisfies Record<string, Offer>;

export type CommandName = keyof typeof COMMANDS;

export const offered = (release: Release) =>
  (Object.keys(COMMANDS) as CommandName[]).filter((name) => COMMANDS[name].fits(release));
