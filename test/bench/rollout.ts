/**
 * Many hosts pull a new image of three layers at once, over TLS: from our node that has it, from one that must fetch
 * it, and from the peers. Our nodes check a robot's token; docker-registry has no accounts.
 *
 * Unlike in other cells, a request that fails is a result. A rollout with failures moves fewer bytes, so its time
 * flatters the server.
 */
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { basicAuthorization } from "../../nodes/platform/registry-client/http/message.ts";
import { TestAuthority } from "../support/fixtures/certificates.ts";
import { buildHosts, runHosts } from "../support/rollout/hosts.ts";
import { REPOSITORY, ROBOT, startRolloutCluster } from "../support/rollout/rollout-cluster.ts";
import { probe } from "../support/runner/requirements.ts";
import { type BenchServer, DOCKER_REGISTRY, peersOf, type ServerPool } from "./harness/contestants.ts";
import { type Address, Exchange } from "./harness/exchange.ts";
import { cpuSeconds, mainThreadSeconds, peakMiB, residentMiB } from "./harness/processes.ts";
import { nameProfiles } from "./harness/profiles.ts";
import { SkippedCell } from "./harness/report.ts";
import type { WanResult } from "./harness/results.ts";
import { type TlsVariant, tlsVariants } from "./harness/tls-variants.ts";
import { chosenNames, positive } from "./harness/variables.ts";
import { pushBlob, pushManifest, uniqueBlob, uniqueConfig, uniqueManifest } from "./pushes.ts";
import { lineOfRollout, type RolloutSample, resultsOfRollouts } from "./rollout-results.ts";

const HOSTS = positive("HOSTS", 1_000);
const LAYER_MIB = positive("LAYER_MIB", 8);
const SPREAD_SECONDS = positive("SPREAD", 5);
const ROUNDS = positive("ROUNDS", 3);
const IDLE_SECONDS = process.env["IDLE"] === undefined ? 0 : positive("IDLE", 1);
const LAYERS = 3;
const WARMING_HOSTS = 20;
const MEMORY_SAMPLE_MS = 100;
const OWN_TARGETS = ["warm", "cold"] as const;

type Target = BenchServer & {
  /** Which of our nodes it is; a peer has none. */
  readonly role?: (typeof OWN_TARGETS)[number];
  /** Pushes a new image, and returns its tag when the hosts may begin. */
  readonly release: () => Promise<string>;
};

export async function measureRollout(pool: ServerPool, say: (line: string) => void): Promise<readonly WanResult[]> {
  const go = probe("go");
  if (!go.available) throw new SkippedCell(go.reason);
  await using clusters = new AsyncDisposableStack();
  const program = await buildHosts(pool.folder);
  const targets = await startTargets(pool, clusters);

  for (const target of targets) await rollOut(program, target, Math.min(HOSTS, WARMING_HOSTS));
  const series = targets.map((target): Target & { readonly samples: RolloutSample[] } => ({ ...target, samples: [] }));
  for (let round = 0; round < ROUNDS; round += 1) {
    for (const target of round % 2 === 0 ? series : series.toReversed()) {
      const sample = await rollOut(program, target, HOSTS);
      target.samples.push(sample);
      say(`round ${round + 1}, ${target.name}: ${lineOfRollout(sample)}`);
    }
  }
  if (IDLE_SECONDS > 0) await reportIdleMemory(targets, say);
  return resultsOfRollouts(series, `${HOSTS} hosts × ${LAYERS * LAYER_MIB} MiB, begun within ${SPREAD_SECONDS} s`);
}

async function reportIdleMemory(targets: readonly Target[], say: (line: string) => void): Promise<void> {
  await sleep(IDLE_SECONDS * 1000);
  for (const { name, pid } of targets) {
    say(`${IDLE_SECONDS} s later, ${name}: ${Math.round(await residentMiB(pid))} MiB`);
  }
}

async function startTargets(pool: ServerPool, clusters: AsyncDisposableStack): Promise<readonly Target[]> {
  const given = await peersOf(process.env["TLS_PEERS"] ?? "");
  const known = [...OWN_TARGETS, DOCKER_REGISTRY, ...given.map(({ name }) => name)];
  const names = chosenNames("AT", known) ?? known;

  const own: Target[] = [];
  const roles = OWN_TARGETS.filter((role) => names.includes(role));
  if (roles.length > 0) {
    for (const variant of tlsVariants()) own.push(...(await startOwn(pool, clusters, variant)));
  }
  const peers = given.filter(({ name }) => names.includes(name));
  if (names.includes(DOCKER_REGISTRY)) peers.push(await startDockerRegistry(pool));
  return [
    // The variants of a role follow each other, so that they meet the same state of the machine.
    ...roles.flatMap((role) => own.filter((target) => target.role === role)),
    ...peers.map((peer) => ({ ...peer, release: async () => await pushImage(peer.address) })),
  ];
}

async function startOwn(
  pool: ServerPool,
  clusters: AsyncDisposableStack,
  variant: TlsVariant,
): Promise<readonly Target[]> {
  const program = await pool.programOf(variant.name);
  const settings = { program, tlsThreads: variant.threads, logLevel: "error" } as const;
  const cluster = clusters.use(await startRolloutCluster(join(pool.folder, variant.name), settings));
  const admin = basicAuthorization("admin", cluster.adminPassword);
  const authorization = process.env["AS_USER"] === "1" ? admin : basicAuthorization(ROBOT, cluster.robotToken);
  const release = async (): Promise<string> => {
    const { warm, cold } = cluster;
    const fetchedBefore = await cold.fetchedBytes();
    const tag = await pushImage({ host: warm.host, port: warm.port, isTls: true, authorization: admin });
    await cluster.untilKnown(tag);
    if ((await cold.fetchedBytes()) > fetchedBefore) throw new Error("the cold node fetched before it was asked");
    return tag;
  };
  return OWN_TARGETS.map((role) => {
    const { host, port, pid } = cluster[role];
    const name = `${variant.name}-${role}`;
    nameProfiles(pid, name);
    return { name, role, pid, address: { host, port, isTls: true, authorization }, release };
  });
}

async function startDockerRegistry(pool: ServerPool): Promise<BenchServer> {
  const authority = await TestAuthority.create(pool.folder);
  const { certFile: certificate, keyFile: key } = (await authority.configure(DOCKER_REGISTRY)).peers.tls;
  return await pool.startDockerRegistry(DOCKER_REGISTRY, undefined, undefined, { tls: { certificate, key } });
}

async function pushImage(address: Address): Promise<string> {
  const config = uniqueConfig();
  const layers = Array.from({ length: LAYERS }, () => uniqueBlob(Math.round(LAYER_MIB * 1024 * 1024)));
  const image = uniqueManifest(config, ...layers);
  const exchange = new Exchange(address);
  try {
    for (const blob of [config, ...layers]) await pushBlob(exchange, blob, REPOSITORY);
    await pushManifest(exchange, image, REPOSITORY);
    return image.tag;
  } finally {
    exchange.close();
  }
}

async function rollOut(program: string, { address, pid, release }: Target, hosts: number): Promise<RolloutSample> {
  const tag = await release();
  const [cpuBefore, mainBefore] = [await cpuSeconds(pid), await mainThreadSeconds(pid)];
  const outcome = runHosts(program, {
    registry: `${address.host}:${address.port}`,
    repository: REPOSITORY,
    tag,
    authorization: address.authorization,
    hosts,
    spreadSeconds: (SPREAD_SECONDS * hosts) / HOSTS,
    isBehindNat: process.env["NAT"] === "1",
  });
  const peak = await peakMiB(pid, outcome, MEMORY_SAMPLE_MS);
  return {
    ...(await outcome),
    peakMiB: peak,
    mainThreadSeconds: (await mainThreadSeconds(pid)) - mainBefore,
    cpuSeconds: (await cpuSeconds(pid)) - cpuBefore,
  };
}
