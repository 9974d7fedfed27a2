// The commands that the console offers, and when. The release itself decides whether it follows one.

import type { Release as Summary, Schema } from "../api/types";

type Release = Summary & Partial<Pick<Schema["ServiceDetail"], "judgement">>;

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

export const COMMANDS = {
  approve: {
    verb: "Approve",
    effect: "The release advances as soon as the evidence allows it.",
    reasons: ["The evidence looks good", "Tested manually"],
    fits: (release) => isHeld(release, "approval"),
  },
  accept: {
    verb: "Accept",
    effect: "The differences that hold the ramp now no longer hold this build. Automatic fail-backs stay active.",
    reasons: ["The change is intended"],
    fits: (release) => !!(release.judgement?.findings as Schema["Finding"][] | undefined)?.some(isDifference),
  },
  unlock: {
    verb: "Unlock",
    effect: "ombre clears the fail-backs of the last 24 hours and may retry the candidate.",
    reasons: ["The cause is fixed"],
    fits: (release) => isHeld(release, "locked"),
  },
  follow_policy: {
    verb: "Follow policy",
    effect: "The candidate gets the weight from the policy and follows later edits of it.",
    reasons: ["The edit is intended"],
    fits: (release) => isHeld(release, "pending edit"),
  },
  resume: {
    verb: "Resume",
    effect: "The release continues according to its policy.",
    reasons: ["The cause is fixed", "It was a false alarm"],
    fits: isStopped,
  },
  promote: {
    verb: "Promote",
    effect: "The release advances to its next step now, without waiting for evidence.",
    reasons: ["The evidence looks good", "Tested manually"],
    fits: (release) => release.share < 100,
  },
  pause: {
    verb: "Pause",
    effect: "The release stops advancing. Automatic fail-backs stay active.",
    reasons: ["Investigating a problem", "Unrelated incident"],
    fits: (release) => !isStopped(release),
  },
  set_weight: {
    verb: "Set weight",
    effect: "The candidate gets this share and keeps it, even during a blackout.",
    reasons: ["More traffic is needed", "Reducing risk"],
    fits: () => true,
  },
  rollback: {
    verb: "Roll back",
    effect: "The stable version gets all traffic until an operator resumes the release.",
    reasons: ["Users see errors", "It is too slow", "As a precaution"],
    fits: () => true,
  },
} satisfies Record<string, Offer>;

export type CommandName = keyof typeof COMMANDS;

export const offered = (release: Release) =>
  (Object.keys(COMMANDS) as CommandName[]).filter((name) => COMMANDS[name].fits(release));
