/**
 * The commands of a lab, such as `cut eu us`, `heal` and `kill ap`. They are the same at its prompt, in the control API
 * and in the steps of a drill. Words are parsed into a command, which is then performed; errors of both are sentences
 * for the user.
 */

import { formatDuration, formatSize } from "../../shared/format.ts";
import { unreachable } from "../../shared/invariant.ts";
import { parseDuration, parseSize } from "../../shared/units.ts";
import type { Lab, LabNode, Slowness } from "./lab.ts";
import type { Load } from "./load.ts";
import { isImagePattern } from "./load-images.ts";
import { type NamedNode, nodesCalled, pairsCalled, UnknownNodeError } from "./topology.ts";
import { untilServing } from "./until-serving.ts";

export type LabCommand =
  | {
      readonly kind: "cut";
      readonly one: string;
      /** Empty for all other nodes. */
      readonly others: readonly string[];
      readonly how: "silent" | "one-way" | "refuse";
    }
  | { readonly kind: "half-open" | "reset"; readonly one: string; readonly other: string }
  | { readonly kind: "slow"; readonly one: string; readonly other: string; readonly slowness: Slowness }
  | { readonly kind: "heal"; readonly between: readonly [string, string] | undefined }
  | {
      readonly kind: "kill" | "destroy" | "stop" | "restart" | "pause" | "resume" | "fill" | "free";
      readonly node: string;
    }
  /** Pushes or pulls per second; 0 stops them, `undefined` only asks for the counters. `images` are patterns. */
  | { readonly kind: "load" | "pulls"; readonly perSecond: number | undefined; readonly images?: readonly string[] };

/** Words that are no valid command; the message says what would be. */
export class LabCommandError extends Error {
  override readonly name = "LabCommandError";
}

/** How each command is written, and what it does. */
export const LAB_COMMANDS: readonly { readonly form: string; readonly summary: string }[] = [
  { form: "cut A [B...]", summary: "partition A from B, or from all other nodes" },
  { form: "cut A B --one-way", summary: "drop only what A sends to B" },
  { form: "cut A B --refuse", summary: "refuse connections instead" },
  { form: "half-open A B", summary: "make connections half-open" },
  { form: "reset A B", summary: "reset open connections, once" },
  { form: "slow A B 300ms [1MiB/s]", summary: "change the round-trip time, and the bandwidth" },
  { form: "heal [A B]", summary: "restore the network as it was at the start" },
  { form: "kill A", summary: "SIGKILL, like a power failure" },
  { form: "destroy A", summary: "kill it and delete its disk" },
  { form: "stop A", summary: "stop it gracefully" },
  { form: "pause A, resume A", summary: "suspend it, and resume it" },
  { form: "fill A, free A", summary: "fill its disk, and free the space again" },
  { form: "restart A", summary: "start it after stop or kill" },
  { form: "load 5/s [IMAGE], load, load stop", summary: "push small images to all nodes, and watch them arrive" },
  { form: "pulls 5/s, pulls stop", summary: "pull and hash some of those images from all nodes" },
];

/** @throws {LabCommandError} */
export function parseLabCommand(words: readonly string[]): LabCommand {
  const [verb = "", ...given] = words;
  const flags = given.filter((word) => word.startsWith("--"));
  const names = given.filter((word) => !word.startsWith("--"));
  if (verb !== "cut" && flags.length > 0) throw new LabCommandError(`${verb} takes no ${flags.join(", ")}`);
  switch (verb) {
    case "cut":
      return parseCut(names, flags);
    case "half-open":
    case "reset":
      return { kind: verb, ...parsePair(verb, names) };
    case "slow":
      return parseSlow(names);
    case "heal":
      return { kind: "heal", between: names.length === 0 ? undefined : tupleOf(parsePair("heal", names)) };
    case "kill":
    case "destroy":
    case "stop":
    case "restart":
    case "pause":
    case "resume":
    case "fill":
    case "free":
      return { kind: verb, node: parseNode(verb, names) };
    case "load":
      return parseLoad(names);
    case "pulls":
      return { kind: verb, perSecond: parseRate(verb, names) };
    default:
      throw new LabCommandError(`${JSON.stringify(verb)} is not a lab command`);
  }
}

/** @throws {UnknownNodeError} when the command names a node that is not there, or one twice where two are needed. */
export function expectNodes(command: LabCommand, nodes: readonly NamedNode[]): void {
  switch (command.kind) {
    case "cut":
      for (const other of othersOf(command, nodes)) pairsCalled(command.one, other, nodes);
      break;
    case "half-open":
    case "reset":
    case "slow":
      pairsCalled(command.one, command.other, nodes);
      break;
    case "heal":
      if (command.between !== undefined) pairsCalled(...command.between, nodes);
      break;
    case "kill":
    case "destroy":
    case "stop":
    case "restart":
    case "pause":
    case "resume":
    case "fill":
    case "free":
      nodesCalled(command.node, nodes);
      break;
    case "load":
    case "pulls":
      break;
    default:
      unreachable(command);
  }
}

/** Returns a sentence about what has been done. @throws {UnknownNodeError} before anything is done. */
export async function performLabCommand(command: LabCommand, lab: Lab, load: Load): Promise<string> {
  expectNodes(command, lab.nodes);
  switch (command.kind) {
    case "cut":
      return await performCut(command, lab);
    case "half-open":
      await lab.silence(command.one, command.other);
      return `connections between ${command.one} and ${command.other} are half open`;
    case "reset":
      await lab.reset(command.one, command.other);
      return `connections between ${command.one} and ${command.other} are reset`;
    case "slow":
      await lab.slow(command.one, command.other, command.slowness);
      return `${command.one} and ${command.other} are ${slownessTold(command.slowness)} apart`;
    case "heal":
      await lab.heal(...(command.between ?? []));
      return command.between === undefined
        ? "the network is restored"
        : `${command.between.join(" and ")} are connected again`;
    case "restart":
      return await onEachNode(lab, command.node, async (node) => {
        const why = (await node.restart()) ?? (await untilServing(lab, node));
        return why === undefined ? "running and ready" : `running, but not ready: ${why}`;
      });
    case "kill":
    case "destroy":
    case "stop":
    case "pause":
    case "resume":
    case "fill":
    case "free": {
      const { kind } = command;
      return await onEachNode(lab, command.node, async (node) => {
        await node[kind]();
        return NODE_ACTIONS[kind];
      });
    }
    case "load":
      if ((command.perSecond ?? 0) > 0) await load.setImages(command.images ?? []);
      if (command.perSecond !== undefined) load.setRate(command.perSecond);
      return load.summary();
    case "pulls":
      if (command.perSecond !== undefined) load.setRate(command.perSecond, "pull");
      return `pulls ${load.rateOf("pull")}/s`;
    default:
      return unreachable(command);
  }
}

async function onEachNode(lab: Lab, name: string, act: (node: LabNode) => Promise<string>): Promise<string> {
  const outcomes = nodesCalled(name, lab.nodes).map(async (node) => `${node.name}: ${await act(node)}`);
  return (await Promise.all(outcomes)).join("; ");
}

const NODE_ACTIONS = {
  kill: "killed",
  destroy: "destroyed, with its disk",
  stop: "stopped",
  pause: "suspended",
  resume: "resumed",
  fill: "its disk is full",
  free: "its disk has space",
} as const;

function othersOf(
  { one, others }: LabCommand & { readonly kind: "cut" },
  nodes: readonly NamedNode[],
): readonly string[] {
  if (others.length > 0) return others;
  const isolated = nodesCalled(one, nodes);
  const rest = nodes.filter((node) => !isolated.includes(node)).map(({ name }) => name);
  if (rest.length === 0) throw new UnknownNodeError(`the lab has no node besides ${one}`);
  return rest;
}

async function performCut(command: LabCommand & { readonly kind: "cut" }, lab: Lab): Promise<string> {
  const { one, how } = command;
  const others = othersOf(command, lab.nodes);
  for (const other of others) {
    if (how === "refuse") await lab.refuse(one, other);
    else await lab.cut(one, other, { oneWay: how === "one-way" });
  }
  const names = others.join(" and ");
  return how === "one-way" ? `nothing gets from ${one} to ${names}` : `${one} is partitioned from ${names}`;
}

function parseCut([one, ...others]: readonly string[], flags: readonly string[]): LabCommand {
  if (one === undefined) throw new LabCommandError("write: cut A to isolate A, or cut A B");
  const [flag, ...more] = flags;
  if (more.length > 0) throw new LabCommandError("use --one-way or --refuse, not both");
  switch (flag) {
    case undefined:
      return { kind: "cut", one, others, how: "silent" };
    case "--one-way":
      return { kind: "cut", one, others, how: "one-way" };
    case "--refuse":
      return { kind: "cut", one, others, how: "refuse" };
    default:
      throw new LabCommandError(`cut takes --one-way or --refuse, not ${flag}`);
  }
}

function parsePair(verb: string, names: readonly string[]): { readonly one: string; readonly other: string } {
  const [one, other, ...more] = names;
  if (one !== undefined && other !== undefined && more.length === 0) return { one, other };
  throw new LabCommandError(`write: ${verb} A B`);
}

function tupleOf({ one, other }: { readonly one: string; readonly other: string }): readonly [string, string] {
  return [one, other];
}

function parseSlow([one, other, roundTrip, bandwidth, ...more]: readonly string[]): LabCommand {
  if (one === undefined || other === undefined || roundTrip === undefined || more.length > 0) {
    throw new LabCommandError("write: slow A B 300ms, or slow A B 300ms 1MiB/s");
  }
  const roundTripMs = parseDuration(roundTrip);
  if (roundTripMs === undefined) throw new LabCommandError(`${roundTrip} is not a duration; write 300ms`);
  const bytesPerSecond = bandwidth === undefined ? undefined : parseBandwidth(bandwidth);
  return { kind: "slow", one, other, slowness: { roundTripMs, bytesPerSecond } };
}

function parseBandwidth(text: string): number {
  const bytesPerSecond = text.endsWith("/s") ? parseSize(text.slice(0, -2)) : undefined;
  if (bytesPerSecond !== undefined && bytesPerSecond > 0) return bytesPerSecond;
  throw new LabCommandError(`${text} is not a bandwidth; write 1MiB/s`);
}

function parseNode(verb: string, names: readonly string[]): string {
  const [node, ...more] = names;
  if (node !== undefined && more.length === 0) return node;
  throw new LabCommandError(`write: ${verb} A`);
}

function parseLoad(words: readonly string[]): LabCommand {
  const [rate = "", ...images] = words;
  if (images.length === 0 || rate === "stop") return { kind: "load", perSecond: parseRate("load", words) };
  const perSecond = parseRate("load", [rate]);
  const wrong = images.find((image) => !isImagePattern(image));
  if (wrong === undefined) return { kind: "load", perSecond, images };
  throw new LabCommandError(`${wrong} is no image of a load; write prod/app:v*, with one * that becomes a number`);
}

function parseRate(verb: string, words: readonly string[]): number | undefined {
  const [word, ...more] = words;
  if (word === undefined) return undefined;
  if (word === "stop" && more.length === 0) return 0;
  const perSecond = /^[0-9]{1,3}\/s$/.test(word) ? Number(word.slice(0, -2)) : Number.NaN;
  if (more.length === 0 && perSecond > 0) return perSecond;
  throw new LabCommandError(`write: ${verb} 5/s, ${verb} stop, or ${verb} to see its progress`);
}

function slownessTold({ roundTripMs = 0, bytesPerSecond }: Slowness): string {
  const bandwidth = bytesPerSecond === undefined ? "" : ` and ${formatSize(bytesPerSecond)}/s`;
  return `${formatDuration(roundTripMs)}${bandwidth}`;
}
