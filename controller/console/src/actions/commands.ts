// How the console presents commands. The controller lists those that apply.

import { SWITCHING } from "../api/phases";
import type { Release } from "../api/types";

interface Offer {
  verb: string;
  effect: string;
  reasons: string[];
}

export const isHeld = (release: Release, by: string) => release.holds.some((hold) => hold.by === by);
/** Whether its row in the fleet has a shortcut to the rollback. */
export const hasUsers = ({ share, phase }: Release) => share > 0 && !SWITCHING.includes(phase);

export const COMMANDS = {
  approve: {
    verb: "Approve",
    effect: "The release advances as soon as its checks pass.",
    reasons: ["Metrics look good", "Tested manually"],
  },
  accept: {
    verb: "Accept",
    effect: "The current differences stop blocking this build. Automatic rollbacks are not affected.",
    reasons: ["The change is intended"],
  },
  unlock: {
    verb: "Unlock",
    effect: "The rollback count is reset, and the candidate can be retried.",
    reasons: ["The cause is fixed"],
  },
  follow_policy: {
    verb: "Follow policy",
    effect: "The candidate gets the weight from the policy and follows later edits of it.",
    reasons: ["The edit is intended"],
  },
  resume: {
    verb: "Resume",
    effect: "The release continues according to its policy.",
    reasons: ["The cause is fixed", "False alarm"],
  },
  promote: {
    verb: "Promote",
    effect: "The release advances to its next step now, without waiting for its checks.",
    reasons: ["Metrics look good", "Tested manually"],
  },
  retry: {
    verb: "Retry now",
    effect: "The release starts over without waiting for the cool-down.",
    reasons: ["The cause is fixed", "False alarm"],
  },
  pause: {
    verb: "Pause",
    effect: "The release stops advancing. Automatic rollbacks are not affected.",
    reasons: ["Investigating a problem", "Unrelated incident"],
  },
  set_weight: {
    verb: "Set weight",
    effect: "The candidate gets this share and keeps it, even during a blackout.",
    reasons: ["More traffic is needed", "Reducing risk"],
  },
  rollback: {
    verb: "Roll back",
    effect: "The stable version gets all traffic until an operator resumes or retries the release.",
    reasons: ["Users see errors", "High latency", "As a precaution"],
  },
} satisfies Record<string, Offer>;

export type CommandName = keyof typeof COMMANDS;

/** After a rollback, `promote` is a retry. A build in a slot is retried from the list of builds. */
export function offered(listed: string[], phase: Release["phase"], hasSlots: boolean) {
  const isRolledBack = phase === "failed_back" || phase === "returning";
  const names = listed.map((name) => (name === "promote" && isRolledBack ? "retry" : name));
  return names.filter((name): name is CommandName => name in COMMANDS && !(name === "retry" && hasSlots));
}
