// node browser.mjs URL TOKEN: runs the manual's exposure hook with the stock web provider, and prints what a page gets.
import { readFileSync } from "node:fs";
import { OFREPWebProvider } from "@openfeature/ofrep-web-provider";
import { OpenFeature } from "@openfeature/web-sdk";

const [baseUrl, token] = process.argv.slice(2);
const headers = [["Authorization", `Bearer ${token}`]];
const manual = readFileSync(new URL("../../docs/experiments/openfeature.md", import.meta.url), "utf8");
const [, hook] = manual.match(/```js browser\n(.*?)```/s);
new Function("OpenFeature", "baseUrl", "headers", hook)(OpenFeature, baseUrl, headers);

await OpenFeature.setProviderAndWait(new OFREPWebProvider({ baseUrl, headers, pollInterval: 0 }));
const client = OpenFeature.getClient();
const anonymous = client.getBooleanValue("new_cart", true);
const [themes, carts] = [new Set(), []];
for (let number = 0; number < 60; number++) {
  await OpenFeature.setContext({ targetingKey: `user-${number}`, headers: { "x-ring": "beta" } });
  const theme = client.getStringDetails("theme", "unset");
  if (theme.value === "unset") themes.add(`${theme.variant} ${theme.errorCode ?? theme.reason}`);
  if (number < 20) carts.push(client.getBooleanValue("new_cart", true));
}
console.log(JSON.stringify({ anonymous, green: carts.filter(Boolean).length, defaults: [...themes].sort() }));
