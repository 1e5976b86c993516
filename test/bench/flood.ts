/** Measures whether a node returns the memory that it took for a crowd of slow and broken clients, over TLS. */
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect as connectTls } from "node:tls";
import { basicAuthorization } from "../../nodes/platform/registry-client/http/message.ts";
import { MANIFEST_BYTES_MAX } from "../../shared/limits.ts";
import { REPOSITORY, startRolloutCluster } from "../support/rollout/rollout-cluster.ts";
import { type ServerPool, withServerPool } from "./harness/contestants.ts";
import { type Address, Exchange, requestHead } from "./harness/exchange.ts";
import { peakMiB, residentMiB } from "./harness/processes.ts";
import { atMost, type Judgement } from "./harness/results.ts";
import { type TlsVariant, tlsVariants } from "./harness/tls-variants.ts";
import { positive } from "./harness/variables.ts";
import { type Blob, manifestHeaders, pushBlob, uniqueBlob } from "./pushes.ts";

const MIB = 1024 * 1024;
const CLIENTS = positive("CLIENTS", 500);
const IDLE_SECONDS = positive("IDLE", 120);
const LAYER_BYTES = 32 * MIB;
const ARRIVAL_PAUSE_MS = 20;
const STAY_MS = 10_000;
/** Long enough for an idle node to free what its start and the push have left. */
const SETTLE_MS = 20_000;
const MEMORY_SAMPLE_MS = 100;
const KEPT_MIB_MAX = 100;

/** Takes a new TCP connection, and leaves it open. */
type Client = (tcp: Socket) => void;

/** The variants run at the same time, because memory does not depend on who else uses the processors. */
export async function judgeFlood(): Promise<readonly Judgement[]> {
  return await withServerPool(
    async (pool) => await Promise.all(tlsVariants().map(async (variant) => await judgeVariant(pool, variant))),
  );
}

async function judgeVariant(pool: ServerPool, { name, threads }: TlsVariant): Promise<Judgement> {
  const settings = { program: await pool.programOf(name), tlsThreads: threads, logLevel: "error" } as const;
  await using cluster = await startRolloutCluster(join(pool.folder, name), settings);
  const { host, port, pid } = cluster.warm;
  const authorization = basicAuthorization("admin", cluster.adminPassword);
  const layer = await pushLayer({ host, port, isTls: true, authorization });
  await sleep(SETTLE_MS);

  const before = await residentMiB(pid);
  const peak = await peakMiB(pid, flood({ host, port }, clientsOf(layer, authorization)), MEMORY_SAMPLE_MS);
  await sleep(IDLE_SECONDS * 1000);
  const after = await residentMiB(pid);
  const course = [before, peak, after].map(Math.round).join(", ");
  return atMost(`flood, ${name}: MiB kept after ${IDLE_SECONDS} s (${course})`, after - before, KEPT_MIB_MAX);
}

async function pushLayer(address: Address): Promise<Blob> {
  const [layer, exchange] = [uniqueBlob(LAYER_BYTES), new Exchange(address)];
  await pushBlob(exchange, layer, REPOSITORY).finally(() => exchange.close());
  return layer;
}

/** Each client has its own address, so that the limits for one client turn none away. */
async function flood({ host, port }: Address, kinds: readonly Client[]): Promise<void> {
  using sockets = new DisposableStack();
  for (let index = 0; index < CLIENTS; index += 1) {
    const localAddress = `127.1.${Math.floor(index / 250)}.${(index % 250) + 1}`;
    const tcp = connect({ host, port, localAddress }).on("error", () => undefined);
    sockets.defer(() => void tcp.destroy());
    kinds[index % kinds.length]?.(tcp);
    await sleep(ARRIVAL_PAUSE_MS);
  }
  await sleep(STAY_MS);
}

function clientsOf({ digest }: Blob, authorization: string): readonly Client[] {
  const head = (method: string, path: string, headers: Readonly<Record<string, string>> = {}): Buffer =>
    requestHead(method, `/v2/${REPOSITORY}/${path}`, { Authorization: authorization, ...headers });
  const download = head("GET", `blobs/${digest}`);
  const upload = head("POST", `blobs/uploads/?digest=${digest}`, { "Content-Length": String(LAYER_BYTES) });
  const manifest = Buffer.alloc(MANIFEST_BYTES_MAX, " ");
  const send = (tcp: Socket, ...parts: readonly Uint8Array[]): Socket => {
    const socket = connectTls({ socket: tcp, rejectUnauthorized: false }).on("error", () => undefined);
    for (const part of parts) socket.write(part);
    return socket;
  };
  return Object.values<Client>({
    readsNothing: (tcp) => void send(tcp, download),
    pipelinesAndReadsNothing: (tcp) => void send(tcp, download, download, download),
    resetsDownload: (tcp) => void send(tcp, download).once("data", () => tcp.resetAndDestroy()),
    stallsUpload: (tcp) => void send(tcp, upload, manifest.subarray(0, 2 * MIB)),
    stallsManifest: (tcp) =>
      void send(tcp, head("PUT", "manifests/stalled", manifestHeaders(manifest)), manifest.subarray(1)),
    stallsHead: (tcp) => void send(tcp, download.subarray(0, -2)),
    stallsHandshake: (tcp) => void tcp.write(Uint8Array.of(22, 3, 1)),
    speaksPlainHttp: (tcp) => void tcp.write(download),
  });
}
