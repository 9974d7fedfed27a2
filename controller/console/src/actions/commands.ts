// The commands that the console offers, and when. The release itself decides whether it follows one.

import type { Release } from "../api/types";

interface Offer {
  verb: string;
  effect: string;
  reasons: string[];
  fits: (release: Release) => boolean;
}

export const isHeld = (release: Release, by: string) => release.holds.some((hold) => hold.by === by);
const isStopped = (release: Release) => isHeld(release, "paused") || release.phase === "aborted";

export const COMMANDS = {
  approve: {
    verb: "Approve",
    effect: "The next step follows when the evidence allows it.",
    reasons: ["The evidence looks good", "Tested by hand"],
    fits: (release) => isHeld(release, "approval"),
  },
  unlock: {
    verb: "Unlock",
    effect: "ombre forgets the fail-backs of the last day, and may try the candidate again.",
    reasons: ["The cause is fixed"],
    fits: (release) => isHeld(release, "locked"),
  },
  follow_policy: {
    verb: "Follow policy",
    effect: "The candidate gets the policy's weight, and follows edits of it again.",
    reasons: ["The edit is intended"],
    fits: (release) => isHeld(release, "pending edit"),
  },
  resume: {
    verb: "Resume",
    effect: "The release goes on as its policy says.",
    reasons: ["The cause is fixed", "It was a false alarm"],
    fits: isStopped,
  },
  promote: {
    verb: "Promote",
    effect: "The release takes its next step now, without waiting for evidence.",
    reasons: ["The evidence looks good", "Tested by hand"],
    fits: (release) => release.share < 100,
  },
  pause: {
    verb: "Pause",
    effect: "The release takes no further step. Automatic fail-backs are not paused.",
    reasons: ["Looking into a problem", "An incident elsewhere"],
    fits: (release) => !isStopped(release),
  },
  set_weight: {
    verb: "Set weight",
    effect: "The candidate gets this share and keeps it, also in a blackout.",
    reasons: ["More traffic for evidence", "Less risk for now"],
    fits: () => true,
  },
  rollback: {
    verb: "Roll back",
    effect: "The stable version gets all users, until a person resumes the release.",
    reasons: ["Users see errors", "It is too slow", "As a precaution"],
    fits: () => true,
  },
} satisfies Record<string, Offer>;

export type CommandName = keyof typeof COMMANDS;

export const offered = (release: Release) =>
  (Object.keys(COMMANDS) as CommandName[]).filter((name) => COMMANDS[name].fits(release));
