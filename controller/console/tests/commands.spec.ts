import { expect, test } from "@playwright/test";
import { offered } from "../src/actions/commands";

type Release = Parameters<typeof offered>[0];

const held = (...names: string[]) => ({ holds: names.map((by) => ({ by, text: "", needs_person: false })) });

test("each phase offers only the commands that apply", () => {
  const cases: [Release["phase"], number, string, Partial<Release>?][] = [
    ["stable", 0, "promote pause set_weight"],
    ["stable", 0, "promote pause set_weight rollback", { audiences: ["rule 1 puts staff on v2"] }],
    ["stable", 50, "pause set_weight rollback", { ramp: { steps: [{ weight: 50, needs_approval: false }] } }],
    ["stable", 100, "set_weight rollback"],
    ["verifying", 0, "promote pause set_weight"],
    ["verifying", 0, "promote pause set_weight rollback", { state: { phase: { shadow: 5 } } }],
    ["ramping", 50, "approve promote pause set_weight rollback", held("approval")],
    ["ramping", 50, "pause set_weight rollback", held("no host")],
    ["suspect", 50, "pause set_weight rollback", held("approval")],
    ["suspect", 50, "promote pause set_weight rollback", { state: { phase: { quiet: 1 } } }],
    ["probing", 90, "pause set_weight rollback"],
    ["lowering", 25, "pause set_weight rollback"],
    ["freezing", 50, "pause", held("pending edit")],
    ["draining", 50, "pause"],
    ["preparing", 50, "pause"],
    ["aborted", 50, "resume set_weight rollback"],
    ["aborted", 50, "unlock rollback", held("locked")],
    ["failed_back", 0, "resume retry set_weight", held("paused")],
    ["failed_back", 0, "unlock pause", held("locked")],
    ["failed_back", 0, "set_weight", { ...held("failed"), state: { serial: 1 } }],
    ["returning", 10, "retry pause set_weight rollback"],
  ];
  for (const [phase, share, expected, more] of cases) {
    const release = { phase, share, ...held(), ...more } as Release;
    expect(offered(release).join(" "), JSON.stringify(release)).toBe(expected);
  }
});
