import { expect, test } from "@playwright/test";
import type { HistoryEntry } from "../src/api/types";
import { type Mark, placeLabels } from "../src/charts/marks";
import { fit, shareGrid } from "../src/charts/scale";
import { shareLines } from "../src/charts/shares";
import { attemptsOf } from "../src/release/attempts";
import { fold, rungsOf } from "../src/release/rungs";
import { begun, edited, entry, history, moved } from "./entries";

test("an axis fits the data, and only a limit that is near", () => {
  expect(fit([5, 8], [800])).toEqual([0, 8.64]);
  expect(fit([5, 400], [800])).toEqual([0, 864]);
  expect(fit([0, 0], [50])).toEqual([0, 54]);
  expect(fit([], [])).toEqual([0, 1]);
  expect(fit([-5, 5], [-900, 900])).toEqual([-5.8, 5.8]);
  expect(fit([0.995, 0.999], [0.99], false)[0]).toBeCloseTo(0.989, 3);
  expect(fit([7, 7], [1e6], false)[1]).toBeLessThan(8);
  expect(shareGrid([1], [1, 2, 50, 100])).toEqual([0, 1, 2]);
  expect(shareGrid([1], [1, 100])).toEqual([0, 1]);
  expect(shareGrid([100], [...Array(100).keys()]).length).toBeLessThan(10);
});

function chart(entries: HistoryEntry[], candidate: string, share: number) {
  const release = { candidate, share, since: entries[0]!.at };
  const { times, lines, marks } = shareLines(
    { release, attempts: attemptsOf(entries), history: entries, points: [] },
    [0, 1000],
  );
  const at = (time: number) => lines.map((line) => line.values[times.findLastIndex((it) => it <= time)]);
  return { labels: lines.map((line) => line.label), marks: marks.map((mark) => mark.label), at };
}

test("each release has its own line in the share chart", () => {
  const pause = entry(250, "command", { command: "pause" }, { actor: "admin-token for uid 0 at vm" });
  const v2 = [begun(100, "v2", 25), moved(200, 25, 50), pause, moved(300, 50, 0, "failed_back")];
  const { labels, marks, at } = chart(history(...v2, begun(400, "v3", 25), moved(402, 25, 0, "failed_back")), "v3", 0);
  expect(labels).toEqual(["v3", "v2"]);
  expect([at(150), at(299), at(401), at(500)]).toEqual([
    [null, 25],
    [null, 50],
    [25, null],
    [0, null],
  ]);
  expect(marks).toEqual(["rollback", "rollback", "pause", "v3", "v2"]);

  const removed = edited(200, ["rollout.candidate", "v2", null]);
  const builds = chart(history(begun(100, "v2", 100, "a"), removed, begun(400, "v2", 5, "b")), "v2", 5);
  expect(builds.labels).toEqual(["v2 b", "v2 a"]);
  expect(builds.at(300)).toEqual([null, null]);
});

test("the label of a rollback wins over newer ones", () => {
  const kinds: Mark["kind"][] = ["failure", "start", "command", "command"];
  const marks = kinds.map((kind, at) => ({ kind, at, label: kind, x: 95 + at, width: 40 }));
  expect(placeLabels(marks, 100, 5)).toMatchObject([
    { kind: "failure", row: 0, left: 60 },
    { kind: "start", row: 1 },
  ]);
});

test("the ladder has done, current and coming steps", () => {
  const ladder = (
    more: Partial<Parameters<typeof rungsOf>[0]>,
    entries: HistoryEntry[],
    shares = [10, 25, 50, 100],
  ) => {
    const ramp = { steps: shares.map((weight) => ({ weight, needs_approval: weight === 50 })), hold_ms: 10_000 };
    const rungs = rungsOf({ phase: "ramping", share: 0, since: 1, state: {}, held_by: [], ramp, ...more }, entries);
    return fold(rungs)
      .map((it) => `${it.label} ${it.note}`)
      .join(", ");
  };
  const start = [begun(1, "v2", 10), moved(2, 10, 25)];
  expect(ladder({ share: 25, phase: "suspect" }, history(...start))).toBe(
    "10% done, 25% suspect, 50% needs approval, 100% upcoming",
  );
  expect(ladder({ share: 60, held_by: ["paused"] }, history(...start, moved(3, 25, 60)))).toBe(
    "10% done, 25% done, 50% skipped, 60% paused, 100% upcoming",
  );
  const failBack = history(...start, moved(3, 25, 12, "probing"), moved(4, 12, 0, "failed_back"));
  expect(ladder({ phase: "failed_back" }, failBack)).toMatch(/^0% rolled back, 10% passed, 25% failed here, 50%/);
  expect(ladder({ phase: "lowering", share: 12 }, failBack.slice(1))).toContain("12% rolling back, 25% failed here");
  expect(ladder({ phase: "failed_back", state: { phase: { cause: "command" } } }, failBack)).toContain(
    "25% stopped here",
  );
  const unverified = [...history(moved(5, 0, 0, "verifying"), moved(6, 0, 0, "failed_back")), ...failBack];
  expect(ladder({ phase: "failed_back" }, unverified)).toContain("25% hold 10 s");
  expect(ladder({ share: 100, state: { promoted: true } }, [])).toBe("10% done, 25% done, 50% done, 100% promoted");
  const shadow = { steps: [{ weight: 100, needs_approval: false }], shadow: 5 };
  expect(ladder({ phase: "verifying", ramp: shadow }, [])).toBe("Shadow mirroring 5%, 100% upcoming");
  expect(ladder({ phase: "failed_back", ramp: shadow }, unverified)).toContain("Shadow failed here");
  const many = Array.from({ length: 40 }, (_, step) => step + 1);
  expect(ladder({ phase: "failed_back" }, failBack, many)).toContain("25% failed here");
  expect(ladder({ share: 20 }, [], many)).toMatch(/^17 steps up to 17%, 18% .* 20% current.* 16 steps up to 39%, 40%/);
});
