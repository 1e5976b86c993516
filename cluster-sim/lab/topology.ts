/** The nodes of a lab and their names. Wherever a command takes a node, a region stands for all of its nodes. */
import { isRegion } from "../../shared/cluster/identity.ts";

/** `defaultPorts` moves a lab by steps of ten ports, into which its registries must fit. */
export const LAB_NODES_MAX = 9;

export type NamedNode = { readonly name: string; readonly region: string };

/** A name that no node has, or the same node twice where two are needed. */
export class UnknownNodeError extends Error {
  override readonly name = "UnknownNodeError";
}

/** Turns `eu:2` and `us` into eu-1, eu-2 and us-1; `undefined` for a bad or repeated region, or too many nodes. */
export function parseTopology(regions: readonly string[]): readonly NamedNode[] | undefined {
  const nodes: NamedNode[] = [];
  for (const entry of regions) {
    const [, region = "", count = "1"] = /^([^:]+)(?::([1-9]))?$/.exec(entry) ?? [];
    if (!isRegion(region) || nodes.some((node) => node.region === region)) return undefined;
    for (let number = 1; number <= Number(count); number += 1) nodes.push({ name: `${region}-${number}`, region });
  }
  return nodes.length > 0 && nodes.length <= LAB_NODES_MAX ? nodes : undefined;
}

/** Returns each region once, in the order of the nodes. */
export function regionsOf(nodes: readonly NamedNode[]): readonly string[] {
  return [...new Set(nodes.map(({ region }) => region))];
}

/** @throws {UnknownNodeError} */
export function expectRegion(name: string, nodes: readonly NamedNode[]): void {
  const regions = regionsOf(nodes);
  if (regions.includes(name)) return;
  throw new UnknownNodeError(`no region is called ${name}; there are ${regions.join(", ")}`);
}

/** Returns the node with this name, or all in this region. @throws {UnknownNodeError} */
export function nodesCalled<Node extends NamedNode>(name: string, nodes: readonly Node[]): readonly [Node, ...Node[]] {
  const [first, ...others] = nodes.filter((node) => node.name === name || node.region === name);
  if (first !== undefined) return [first, ...others];
  throw new UnknownNodeError(`no node is called ${name}; there are ${nodes.map((node) => node.name).join(", ")}`);
}

/** Returns the names of every pair of different nodes, one from each side. @throws {UnknownNodeError} */
export function pairsCalled(
  one: string,
  other: string,
  nodes: readonly NamedNode[],
): readonly (readonly [string, string])[] {
  const pairs = nodesCalled(one, nodes)
    .flatMap((source) => nodesCalled(other, nodes).map((target) => [source.name, target.name] as const))
    .filter(([source, target]) => source !== target);
  if (pairs.length === 0) throw new UnknownNodeError(`${one} and ${other} are the same node`);
  return pairs;
}
