// A chat with sessions in memory. The build `origin` has a wrong allow list, and refuses every handshake with 403.

import { createServer } from "node:http";
import { Server } from "socket.io";

const [build, port] = process.argv.slice(2);
const allowed = build === "origin" ? "https://staging.test" : process.env.ORIGIN;

const server = createServer({ keepAliveTimeout: 0 });
const io = new Server(server, { allowRequest: (request, decide) => decide(null, request.headers.origin === allowed) });
io.on("connection", (socket) => socket.on("message", (text, acknowledge) => acknowledge(text)));
server.listen(port, "127.0.0.1");
