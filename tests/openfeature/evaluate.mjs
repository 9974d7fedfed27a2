// node evaluate.mjs URL TOKEN UNITS: prints the features of user-0, user-1, .. as a stock provider gets them, a line each.
import { OFREPProvider } from "@openfeature/ofrep-provider";
import { OpenFeature } from "@openfeature/server-sdk";

const [baseUrl, token, units] = process.argv.slice(2);
await OpenFeature.setProviderAndWait(new OFREPProvider({ baseUrl, headers: [["Authorization", `Bearer ${token}`]] }));
const client = OpenFeature.getClient();

async function features(number) {
  const context = { targetingKey: `user-${number}`, headers: { "x-ring": number % 2 ? "beta" : "stable" } };
  const [cart, theme] = await Promise.all([
    client.getBooleanDetails("new_cart", false, context),
    client.getStringValue("theme", "unset", context),
  ]);
  return JSON.stringify({ new_cart: cart.errorCode ?? cart.value, theme });
}

for (let first = 0; first < Number(units); first += 10) {
  console.log((await Promise.all(Array.from({ length: 10 }, (_, at) => features(first + at)))).join("\n"));
}
