/** Runs the nodes of one test as real processes, each of any release. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { onTestFinished } from "vitest";
import { PROJECT } from "../support/deploy/programs.ts";
import { eventually } from "../support/eventually.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { configFileOf, type NodeConfig, PATIENCE_MS } from "./cluster-setup.ts";

export const CURRENT = join(PROJECT, "nodes/cli/meridian");

type StartOptions = { readonly flags?: readonly string[]; readonly variables?: NodeJS.ProcessEnv };

type Site = {
  readonly root: string;
  /** Runs the node from `configFileOf(node)`, and resolves once it is up. @throws with its log if it exits instead. */
  readonly start: (node: NodeConfig, program?: string, options?: StartOptions) => Promise<void>;
  readonly stop: (node: NodeConfig) => Promise<void>;
  /** The log of the node's latest process. */
  readonly logOf: (node: NodeConfig) => string;
};

/** `health` is the path on the ops port that must pass. Without it, a node is up once its registry port answers at all. */
export async function newSite({ health }: { readonly health?: string } = {}): Promise<Site> {
  const { path: root, remove } = await temporaryFolder();
  const processes = new Map<NodeConfig, { readonly child: ChildProcess; readonly log: Buffer[] }>();
  const logOf = (node: NodeConfig): string => Buffer.concat(processes.get(node)?.log ?? []).toString();

  async function isUp({ listen }: NodeConfig): Promise<boolean> {
    const url = health === undefined ? `http://${listen.registry}/v2/` : `http://${listen.ops}/${health}`;
    const response = await fetch(url).catch(() => undefined);
    return response !== undefined && (response.ok || health === undefined);
  }

  async function start(node: NodeConfig, program = CURRENT, { flags = [], variables }: StartOptions = {}) {
    const words = ["serve", "--config", configFileOf(node), "--stop-with-input", ...flags];
    const child = spawn(program, words, { env: { ...process.env, ...variables }, stdio: ["pipe", "ignore", "pipe"] });
    const log: Buffer[] = [];
    child.stderr.on("data", (chunk: Buffer) => log.push(chunk));
    processes.set(node, { child, log });
    await eventually(async () => {
      if (child.exitCode !== null) throw new Error(`${node.node} did not start: ${logOf(node)}`);
      return await isUp(node);
    }, PATIENCE_MS);
  }

  async function stop(node: NodeConfig): Promise<void> {
    const child = processes.get(node)?.child;
    if (child?.kill() === true) await once(child, "exit");
  }

  onTestFinished(async () => {
    await Promise.all(processes.keys().map(stop));
    await remove();
  });
  return { root, start, stop, logOf };
}
