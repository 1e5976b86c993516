/**
 * Two regions as `init` and `join` set them up, with TLS and accounts, each a process. What is pushed to `warm` stays
 * there until it is pulled from `cold`.
 */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseDocument } from "yaml";
import { NodeProcess } from "../../../cluster-sim/lab/node-process.ts";
import { basicAuthorization } from "../../../nodes/platform/registry-client/http/message.ts";
import { type } from "../clients/cli-session.ts";
import { RegionClient } from "../clients/region-client.ts";
import { eventually } from "../eventually.ts";
import { requestWith } from "../fixtures/certificates.ts";
import { reservedPort } from "../reserved-port.ts";

export const REPOSITORY = "bench/rollout";
/** A push to this repository succeeds only when both regions hold it. */
export const DURABLE_REPOSITORY = "durable";
export const ROBOT = "deploy";

const HOST = "127.0.0.1";
const MERIDIAN = fileURLToPath(new URL("../../../nodes/cli/meridian", import.meta.url));
const POLICY = {
  replication: [
    { match: DURABLE_REPOSITORY, regions: { "*": "eager" }, writeConcern: { regions: 2, onTimeout: "fail" } },
    { match: "**", regions: { "*": "lazy" }, minRegions: 1 },
  ],
};

/** What is left out stays as `init` and `join` write it. */
type Settings = {
  /** The `meridian` that serves; this checkout's by default. */
  readonly program?: string;
  readonly tlsThreads?: number | undefined;
  readonly logLevel?: "error";
  readonly storage?: object | undefined;
};

export type RolloutNode = AsyncDisposable & {
  readonly host: string;
  readonly port: number;
  /** `host:port` */
  readonly registry: string;
  readonly pid: number;
  readonly logFile: string;
  /** Bytes of blobs that it has received from the other region, since its process started. */
  readonly fetchedBytes: () => Promise<number>;
  /** Changes `pid`. */
  readonly killAndRestart: () => Promise<void>;
};

export type RolloutCluster = AsyncDisposable & {
  readonly warm: RolloutNode;
  readonly cold: RolloutNode;
  readonly caFile: string;
  readonly adminPassword: string;
  /** Lets `ROBOT` pull from `REPOSITORY`. */
  readonly robotToken: string;
  /** Waits until `cold` lists the tag. Asking for the manifest instead could make it fetch the layers. */
  readonly untilKnown: (tag: string) => Promise<void>;
};

export async function startRolloutCluster(folder: string, settings: Settings = {}): Promise<RolloutCluster> {
  const meridian = async (words: readonly string[], input = ""): Promise<string> => {
    const { exitCode, out, err } = await type(words, { environment: { HOME: folder, DOCKER_CONFIG: folder }, input });
    if (exitCode !== 0) throw new Error(`meridian ${words.join(" ")}: ${err}`);
    return out.trim();
  };
  await using nodes = new AsyncDisposableStack();
  const init: SetUp = async (flags) => await meridian(["init", "--region", "eu", "--host", HOST, ...flags]);
  const warm = nodes.use(await startNode(join(folder, "warm"), init, settings));
  const invitation = await meridian(["members", "invite", "us-1", "--region", "us", "--host", HOST]);
  const accept: SetUp = async (flags) => await meridian(["join", "-", ...flags], invitation);
  const cold = nodes.use(await startNode(join(folder, "cold"), accept, settings));

  const policyFile = join(folder, "policy.yaml");
  await writeFile(policyFile, JSON.stringify(POLICY));
  await meridian(["policy", "apply", policyFile, "--yes"]);
  const robotToken = await meridian(["robot", "add", ROBOT]);
  await meridian(["access", "grant", ROBOT, "pull", REPOSITORY]);

  const adminPassword = (await readFile(join(folder, "warm", "admin-password"), "utf8")).trim();
  const caFile = join(folder, "warm", "ca.crt");
  const ca = await readFile(caFile, "utf8");
  const isKnown = async (tag: string): Promise<boolean> => {
    const headers = { authorization: basicAuthorization(ROBOT, robotToken) };
    const { body } = await requestWith({ ca }, `https://${cold.registry}/v2/${REPOSITORY}/tags/list`, { headers });
    return body.includes(JSON.stringify(tag));
  };
  const untilKnown = async (tag: string): Promise<void> => await eventually(async () => await isKnown(tag));
  return Object.assign(nodes.move(), { warm, cold, caFile, adminPassword, robotToken, untilKnown });
}

/** Runs `init` or `join` with the flags for a folder and ports. */
type SetUp = (flags: readonly string[]) => Promise<unknown>;

async function startNode(
  folder: string,
  setUp: SetUp,
  { program = MERIDIAN, tlsThreads, logLevel, storage }: Settings,
): Promise<RolloutNode> {
  const [port, peerPort, opsPort] = [await reservedPort(), await reservedPort(), await reservedPort()];
  await setUp(["--dir", folder, "--ports", `${port},${peerPort},${opsPort}`]);
  const files = { config: join(folder, "config.yaml"), log: join(folder, "log"), fullDiskMarker: join(folder, "full") };
  const config = parseDocument(await readFile(files.config, "utf8"));
  if (tlsThreads !== undefined) config.setIn(["tls", "threads"], tlsThreads);
  if (logLevel !== undefined) config.setIn(["log", "level"], logLevel);
  if (storage !== undefined) config.set("storage", storage);
  await writeFile(files.config, config.toString());

  const [registry, ops] = [`${HOST}:${port}`, `${HOST}:${opsPort}`];
  const node = new NodeProcess(folder, files, ops, [program]);
  await using running = new AsyncDisposableStack();
  running.defer(async () => await node.stop());
  await node.start();
  await eventually(async () => (await (await fetch(`http://${ops}/healthz/region`)).text()) === "ok\n");
  const currentPid = (): number => {
    if (node.pid === undefined) throw new Error(`the node in ${folder} has ended`);
    return node.pid;
  };

  const client = new RegionClient({ registry, ops });
  const fetchedBytes = async (): Promise<number> => await client.metric("meridian_wan_bytes_total", { kind: "blob" });
  const killAndRestart = async (): Promise<void> => {
    await node.kill();
    await node.start();
    started.pid = currentPid();
  };
  const facts = { host: HOST, port, registry, pid: currentPid(), logFile: files.log };
  const started = Object.assign(running.move(), { ...facts, fetchedBytes, killAndRestart });
  return started;
}
