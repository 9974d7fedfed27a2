import { expect, test } from "@playwright/test";
import { parseQuestion } from "../src/screens/question";

test("explain reads requests, curl lines and traces", () => {
  const cases: [string, Record<string, unknown>][] = [
    ["/cart", { method: "GET", url: "/cart", headers: [] }],
    ["PUT /cart HTTP/1.1\nHost: a:1\n\nbody", { method: "PUT", url: "/cart", headers: [["Host", "a:1"]] }],
    [
      "$ curl -si -H 'a: b c' localhost:8080/x | grep -A 1 y",
      { url: "http://localhost:8080/x", headers: [["a", "b c"]] },
    ],
    ['curl -sXDELETE \\\n -b "u=\\"7\\"" https://h/x', { method: "DELETE", headers: [["cookie", 'u="7"']] }],
    ["curl -o out --data-raw $'it\\'s' 'h/x?a&b'", { method: "POST", url: "http://h/x?a&b" }],
    ["curl -sI h/x", { method: "HEAD" }],
    ["AQII-_Y2", { trace: "AQII-_Y2" }],
    ["HTTP/1.1 200 OK\nX-Ombre-Trace: AQII\nvary: a", { trace: "AQII" }],
  ];
  for (const [text, expected] of cases) expect(parseQuestion(text), text).toMatchObject(expected);
  expect(() => parseQuestion("curl -s")).toThrow("no URL");
});
