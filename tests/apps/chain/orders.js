// The second service of a chain. It calls payments over gRPC, and leaves the baggage to tracing.js.
import { createRequire } from "node:module";

// The instrumentation patches modules as `require` loads them.
const require = createRequire(import.meta.url);
const grpc = require("@grpc/grpc-js");
const http = require("node:http");

const [build, port, address] = process.argv.slice(2);
const payments = new grpc.Client(address, grpc.credentials.createInsecure(), { "grpc.enable_http_proxy": 0 });
const encode = (message) => Buffer.from(JSON.stringify(message));

const server = http.createServer((request, response) => {
  payments.makeUnaryRequest("/shop.Payments/Charge", encode, JSON.parse, {}, (error, charge) => {
    response.statusCode = error ? 502 : 200;
    response.end(encode([{ build }, charge]));
  });
});
server.listen(Number(port), "127.0.0.1");
