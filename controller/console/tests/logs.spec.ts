import { expect, test } from "@playwright/test";
import type { Schema } from "../src/api/types";
import { duration, plural } from "../src/format";
import { actionsOf, searchTextOf, textsOf } from "../src/logs/actions";
import { csvOf, summaryOf } from "../src/logs/audit";
import { summarize } from "../src/logs/edits";
import { matcher } from "../src/logs/search";
import { spansOf, visible } from "../src/parts/markup";
import { begun, change, edited, entry, history, moved } from "./entries";

const BOB = { actor: "bob", reason: "why" };
const command = (at: number) => entry(at, "command", { text: "bob gave v2 35%", command: { set_weight: 35 } }, BOB);
const rows = (...drafts: Parameters<typeof history>) => actionsOf(history(...drafts)).map(textsOf);

test("a command and its transition are one row", () => {
  expect(rows(command(1), moved(1, 20, 35, "stable", BOB))).toEqual([["bob gave v2 35%", "from 20% to 35%"]]);
  expect(rows(command(1), moved(2, 35, 50))).toHaveLength(2);
  expect(rows(moved(2, 35, 50), command(1))[1]).toEqual(["bob gave v2 35%"]);
  expect(rows(command(1), command(1))).toHaveLength(2);
  expect(rows(command(1), moved(1, 20, 35, "stable", { ...BOB, service: "other" }))).toHaveLength(2);
});

test("a policy edit and the release's reaction are one row", () => {
  const [weight, reaction] = [edited(10, ["rollout.weight", "10", "40"]), [entry(12, "edit"), moved(12, 10, 40)]];
  const expected = [["policy.yaml: rollout.weight 10 → 40", "from 10% to 40%"]];
  expect(rows(weight, ...reaction)).toEqual(expected);
  expect(rows(...reaction, weight)).toEqual(expected);
  expect(rows(begun(9, "v3", 5), edited(10, ["rollout.candidate", "v2", "v3"]))).toHaveLength(1);
  expect(rows(begun(9, "v3", 5), edited(10, ["unit", "a", "b"]))).toHaveLength(2);
});

test("an edit has a short summary", () => {
  const added = (...fields: string[]) => fields.map((field): [string, null, string] => [field, null, "1"]);
  const cases: [Schema["ServiceChange"], string][] = [
    [
      change(...added("experiments[button].experiment", "experiments[button].groups[a].name")),
      "added experiment button",
    ],
    [
      change(["versions[v2].name", "v2", null], ["versions[v2].cluster", "b", null], ["default", "v2", "v3"]),
      "default v2 → v3, removed version v2",
    ],
    [change(...added("degrade.a", "degrade.b", "degrade.c")), "set 3 fields of degrade"],
    [change(["unit", "x".repeat(99), "y"], ["debug.token", "***", "***"]), "changed unit, changed debug.token"],
    [change(...added("a", "b", "c", "d", "e")), "set a to 1, set b to 1, set c to 1, 2 more changes"],
    [
      { ...change(), users: { other_version: 26, other_group: 0, sample: 1, groups: {}, versions: {} } },
      "changed the service; 26% of users change version",
    ],
  ];
  for (const [edit, summary] of cases) expect(summarize(edit)).toBe(summary);
});

test("a search needs all its words, in any spelling", () => {
  const text = searchTextOf(actionsOf(history(command(1)))[0]!);
  for (const search of ["", "BOB shop", "set-weight", "set weight", "35%"]) expect(matcher(search)(text)).toBe(true);
  for (const search of ["bob ann", ".*", "("]) expect(matcher(search)(text)).toBe(false);
});

test("a sentence keeps every character of a reason", () => {
  for (const reason of ["a `b` c", "one ` tick", ") `x` (", "`ombre resume shop --reason WHY`", "```"]) {
    const quoted = `ann for \`x\` stopped v2 (${reason}): `;
    expect(spansOf(`${quoted}\`resume\` ends it`)).toEqual([
      { text: quoted, isCode: false },
      { text: "resume", isCode: true },
      { text: " ends it", isCode: false },
    ]);
  }
  for (const text of ["`a`b`c` is unknown", "`a`b` is unknown", "``a`` is unknown", "x (`a `b` c`)"])
    expect(spansOf(text, false)).toEqual([{ text, isCode: false }]);
  expect(visible("a\n\tb\x1b\u202e")).toBe("a\n\tb\\u{1b}\\u{202e}");
});

test("the CSV export keeps text as text", () => {
  const record = (reason: string): Schema["AuditRecord"] => {
    return { id: 1, at: 0, times: 1, principal: reason, action: "pause", outcome: "done", detail: { reason } };
  };
  for (const formula of ["=1+1", "+1", "-1", "@SUM(A1)", "\t1", "\r1", "  =1", "＝1"])
    expect(csvOf([record(formula)]).split(`,"'${formula}",`), formula).toHaveLength(3);
  expect(csvOf([record('a,"b"\n`c`')])).toContain(',"a,""b""\n`c`",');
  expect(summaryOf({ ...record(""), detail: { files: { "/a/p.yaml": "sha256:0123456789", "q.yaml": null } } })).toBe(
    "changed p.yaml (sha256:01234567…), removed q.yaml",
  );
});

test("plurals and durations", () => {
  expect([0, 1, 1200].map((it) => plural(it, "worker"))).toEqual(["0 workers", "1 worker", "1,200 workers"]);
  expect([500, 90_000, 120_000, 7_200_000].map(duration)).toEqual(["500 ms", "90 s", "2 min", "2 h"]);
});
