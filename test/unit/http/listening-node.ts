/** Real HTTP listeners on loopback, over a node whose disk and store are in memory. By default, it has no peers. */

import { SimDisk, type SimDiskOptions } from "../../../cluster-sim/ports/sim-disk.ts";
import { SimKeyFiles } from "../../../cluster-sim/ports/sim-key-files.ts";
import { type Pause, SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { type Http, startHttp } from "../../../nodes/http/server/server.ts";
import { createNode, type Node, type Tunables } from "../../../nodes/node.ts";
import { systemClock } from "../../../nodes/platform/system/system-clock.ts";
import { systemRandom } from "../../../nodes/platform/system/system-random.ts";
import { SystemTimers } from "../../../nodes/platform/system/system-timers.ts";
import type { Clock } from "../../../nodes/ports/clock.ts";
import type { PeerLink } from "../../../nodes/ports/peers.ts";
import type { TlsSource } from "../../../nodes/ports/tls.ts";
import { parseNodeConfig } from "../../../shared/config/config.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { RegistryClient } from "../../support/clients/registry-client.ts";
import { SELF_SIGNED } from "../../support/fixtures/tls-server.ts";
import { registerTlsPort, TLS_THREADS } from "../../support/transport.ts";

const LOOPBACK = { host: "127.0.0.1", port: 0 };

export type ListeningNode = AsyncDisposable & {
  readonly node: Node;
  readonly http: Http;
  readonly client: RegistryClient;
  readonly port: number;
  readonly opsPort: number;
  readonly telemetry: SimTelemetry;
  /** Stores a blob without HTTP, and returns its path. */
  readonly push: (repo: string, bytes: Uint8Array) => Promise<string>;
};

export type ListeningOptions = {
  readonly idleMs?: number;
  readonly stopGraceMs?: number;
  readonly heldBytesMax?: number;
  readonly tls?: TlsSource;
  readonly headersTimeoutMs?: number;
  readonly joinTls?: TlsSource;
  readonly disk?: SimDiskOptions;
  /** Awaited in every call to the metadata store. */
  readonly storePause?: Pause;
  /** As in the configuration. */
  readonly limits?: Readonly<Record<string, number>>;
  /** By default, `eu-1`. */
  readonly name?: string;
  /** Clock of the node, but not of its listeners; by default, the system's. */
  readonly clock?: Clock;
  /** Peer at the one address that the node joins; by default, nobody answers there. */
  readonly peer?: PeerLink;
  readonly tunables?: Tunables;
};

export async function listen({
  disk,
  storePause,
  limits = {},
  name = "eu-1",
  clock = systemClock,
  peer,
  tunables,
  tls = TLS_THREADS === undefined ? undefined : SELF_SIGNED,
  joinTls,
  ...options
}: ListeningOptions = {}): Promise<ListeningNode> {
  const parsed = parseNodeConfig({
    node: name,
    region: name.slice(0, 2),
    limits,
    join: peer === undefined ? [] : ["peer:7000"],
  });
  if (parsed.kind === "invalid") throw new Error("the defaults are a configuration");
  const telemetry = new SimTelemetry();
  const timers = new SystemTimers();
  const ports = {
    clock,
    timers,
    random: systemRandom,
    disk: new SimDisk(disk),
    kv: new SimKv(storePause),
    keyFiles: new SimKeyFiles().port(),
    telemetry,
    peers: () => ({
      dial: () => {
        if (peer === undefined) throw new Error("this node has no peers");
        return peer;
      },
    }),
  };
  const node = await createNode(
    parsed.config,
    { registry: "http://127.0.0.1:1", peer: "127.0.0.1:1" },
    ports,
    tunables,
  );
  const http = await startHttp({
    listen: { registry: LOOPBACK, ops: LOOPBACK },
    self: node.self,
    operations: node.operations,
    health: node.health,
    renderMetrics: async () => await Promise.resolve({ contentType: "text/plain; version=0.0.4", text: "up 1\n" }),
    clock: systemClock,
    timers,
    telemetry,
    tls,
    joinTls,
    tlsThreads: TLS_THREADS ?? 0,
    ...options,
  });
  const tlsPort = tls && registerTlsPort(http.registryAddress.port);
  const client = new RegistryClient(LOOPBACK.host, http.registryAddress.port);
  node.start();
  return {
    node,
    http,
    client,
    port: http.registryAddress.port,
    opsPort: http.opsAddress.port,
    telemetry,
    push: async (repo, bytes) => {
      const digest = digestOf(bytes);
      const request = { repo: parseRepositoryName(repo), digest, body: once(bytes), actor: "test" };
      await node.operations.pushBlob(request, new AbortController().signal);
      return `/v2/${repo}/blobs/${digest}`;
    },
    [Symbol.asyncDispose]: async () => {
      client.close();
      tlsPort?.[Symbol.dispose]();
      await http.stop();
      await node.stop();
    },
  };
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
