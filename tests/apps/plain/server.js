// A synthetic upstream. The build `fifth` fails a random fifth of its requests, and `dead` fails all.

import { createServer } from "node:http";

const [build, port] = process.argv.slice(2);
const failing = { fifth: 0.2, dead: 1 }[build] ?? 0;

createServer({ keepAliveTimeout: 0 }, (request, response) => {
  response.statusCode = Math.random() < failing ? 500 : 200;
  response.end("A cart.");
}).listen(port, "127.0.0.1");
