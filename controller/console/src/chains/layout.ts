// Arranges the services of call chains: one drawing for each connected chain, with callers before their callees.
import type { Schema } from "../api/types";

export type ChainService = Schema["ChainService"];

const areLinked = (one: ChainService, other: ChainService) =>
  one.behind.includes(other.service) || other.behind.includes(one.service);

export function connectedChains(services: ChainService[]): ChainService[][] {
  const unvisited = new Set(services);
  const chains: ChainService[][] = [];
  for (const first of unvisited) {
    unvisited.delete(first);
    const chain = [first];
    // The loop also visits the members that it appends.
    for (const member of chain) {
      const linked = [...unvisited].filter((other) => areLinked(member, other));
      linked.forEach((other) => unvisited.delete(other));
      chain.push(...linked);
    }
    chains.push(chain);
  }
  return chains;
}

/** Each service comes after all of its callers. A cycle is cut before its first member. */
export function stagesOf(chain: ChainService[]): ChainService[][] {
  if (chain.length === 0) return [];
  const names = new Set(chain.map((it) => it.service));
  const uncalled = chain.filter((it) => !it.behind.some((caller) => caller !== it.service && names.has(caller)));
  const stage = uncalled.length > 0 ? uncalled : chain.slice(0, 1);
  return [stage, ...stagesOf(chain.filter((it) => !stage.includes(it)))];
}

/** The versions of a service that requests of this color reach. */
export function pathAt({ colors, serving }: ChainService, color: string): string[] {
  const mapped = Object.hasOwn(colors, color) && colors[color];
  return mapped ? [mapped] : serving;
}
