// Apollo Server with its default cache of automatic persisted queries. The build `database` fails every query, and all
// others are identical.

import { ApolloServer } from "@apollo/server";
import { startStandaloneServer } from "@apollo/server/standalone";

const [build, port] = process.argv.slice(2);
const typeDefs = "type Product { name: String! } type Query { products(first: Int!): [Product!] }";

function products(_, { first }) {
  if (build === "database") throw new Error("the database is unreachable");
  return Array.from({ length: first }, (_, number) => ({ name: `Product ${number}` }));
}

const server = new ApolloServer({ typeDefs, resolvers: { Query: { products } }, nodeEnv: "production" });
await startStandaloneServer(server, { listen: { host: "127.0.0.1", port: Number(port) } });
