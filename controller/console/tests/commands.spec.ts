import { expect, test } from "@playwright/test";
import { offered } from "../src/actions/commands";

test("the controller's commands are offered, and a promotion after a rollback as a retry", () => {
  expect(offered(["accept", "promote", "unknown"], "ramping", false)).toEqual(["accept", "promote"]);
  expect(offered(["promote", "set_weight"], "failed_back", false)).toEqual(["retry", "set_weight"]);
  expect(offered(["promote", "set_weight"], "failed_back", true)).toEqual(["set_weight"]);
});
