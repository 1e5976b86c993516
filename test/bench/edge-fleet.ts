/**
 * What idle edges cost a hub with TLS and accounts. One process stands for all edges. Each has its own robot and its own
 * client, as in a node: it keeps the stream of events open, reports when the hub says, and lists every repository at the
 * default interval.
 */
import { randomBytes, randomUUID } from "node:crypto";
import { lookup } from "node:dns";
import { setMaxListeners } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext, getCACertificates, setDefaultCACertificates } from "node:tls";
import { buildConnector } from "undici";
import { basicAuthorization } from "../../nodes/platform/registry-client/http/message.ts";
import { systemClock } from "../../nodes/platform/system/system-clock.ts";
import { AuthFile } from "../../nodes/platform/upstreams/auth-file.ts";
import type { Network } from "../../nodes/platform/upstreams/dialer.ts";
import { HttpUpstreams } from "../../nodes/platform/upstreams/http-upstreams.ts";
import type { EdgesJson } from "../../shared/api/edges.ts";
import { formatHostPort } from "../../shared/host-port.ts";
import { parseRepositoryName } from "../../shared/oci/reference.ts";
import { VERSION } from "../../shared/version.ts";
import { TestAuthority } from "../support/fixtures/certificates.ts";
import { type ServerPool, withServerPool } from "./harness/contestants.ts";
import { cpuSeconds, residentMiB } from "./harness/processes.ts";
import { atMost, type Judgement } from "./harness/results.ts";
import { positive } from "./harness/variables.ts";
import { pushLikeDocker, uniqueImage } from "./wan/images.ts";

const EDGES = positive("EDGES", 1_000);
const REPOSITORIES = Array.from({ length: 20 }, (_, index) => parseRepositoryName(`bench/app-${index}`));
const START_GAP_MS = 20;
const SETTLE_MS = 5_000;
/** Two periods of the reports of 1,000 edges. */
const MEASURED_MS = 60_000;
/** The default of `follow.every`. */
const EVERY_MS = 15 * 60_000;

type Hub = Awaited<ReturnType<typeof startHub>>;
type Edge = { readonly node: string; readonly client: HttpUpstreams };

export async function judgeIdleEdges(): Promise<readonly Judgement[]> {
  return await withServerPool(async (pool) => {
    const hub = await startHub(pool);
    const edges = await Array.fromAsync({ length: EDGES }, async (_, at) => await addEdge(pool, hub, `shop-${at}`));
    const beforeMiB = await residentMiB(hub.pid);

    // The edges log in one after the other, because this process cannot make a thousand handshakes at once.
    for (const { client } of edges) await client.catalog({ url: hub.url, project: "" }, AbortSignal.timeout(EVERY_MS));

    const stopping = new AbortController();
    const { signal } = stopping;
    setMaxListeners(0, signal);
    const running = edges.map(async (edge, at) => {
      await sleep(at * START_GAP_MS, undefined, { signal });
      const rounds = listForever(edge, hub, (at * EVERY_MS) / EDGES, signal);
      const events = Array.fromAsync(edge.client.meridianApi.changes({ url: hub.url, project: "" }, 0, signal));
      await Promise.race([rounds, events, reportForever(edge, hub, signal)]);
      throw new Error("a stream of events has ended");
    });
    try {
      return await Promise.race([measure(hub, beforeMiB, signal), ...running]);
    } finally {
      stopping.abort();
      await Promise.allSettled([...running, ...edges.map(async ({ client }) => await client.close())]);
    }
  });
}

async function measure(hub: Hub, beforeMiB: number, signal: AbortSignal): Promise<readonly Judgement[]> {
  await sleep(EDGES * START_GAP_MS + SETTLE_MS, undefined, { signal });
  const [startedMs, startedCpu] = [Date.now(), await cpuSeconds(hub.pid)];
  await sleep(MEASURED_MS, undefined, { signal });
  const share = ((await cpuSeconds(hub.pid)) - startedCpu) / ((Date.now() - startedMs) / 1000);
  const addedMiB = (await residentMiB(hub.pid)) - beforeMiB;

  const { edges }: EdgesJson = JSON.parse(await hub.call("/api/v1/edges"));
  const heard = edges.filter(({ lastContact }) => Date.parse(lastContact) >= startedMs).length;
  if (heard !== EDGES) throw new Error(`only ${heard} of ${EDGES} edges have reported during the measurement`);
  return [
    atMost(`edge-idle, % of a core at the hub of ${EDGES} reporting edges`, 100 * share, 10),
    atMost("edge-idle, MiB that they add", addedMiB, 100),
  ];
}

async function startHub(pool: ServerPool) {
  const authority = await TestAuthority.create(pool.folder);
  setDefaultCACertificates([...getCACertificates(), authority.ca]);
  const [adminPasswordFile, password] = [join(pool.folder, "password"), randomUUID()];
  await writeFile(adminPasswordFile, password, { mode: 0o600 });
  const keys = { ...(await authority.configure("hub")), auth: { adminPasswordFile } };
  const { address, pid } = await pool.startNode("hub", [], keys);
  const [url, authorization] = [`https://${formatHostPort(address)}`, basicAuthorization("admin", password)];
  const images = REPOSITORIES.map((name) => uniqueImage(name, [1024]));
  for (const image of images) await pushLikeDocker({ ...address, authorization }, image);

  const call = async (path: string, json?: object): Promise<string> => {
    const sent = json === undefined ? {} : { method: "POST", body: JSON.stringify(json) };
    const reply = await fetch(url + path, { ...sent, headers: { authorization } });
    if (!reply.ok) throw new Error(`${path}: ${await reply.text()}`);
    return await reply.text();
  };
  // By default each client would parse all of the system's CAs.
  const secureContext = createSecureContext({ ca: authority.ca });
  const network: Network = {
    lookup,
    connector: (resolve) => buildConnector({ allowH2: false, lookup: resolve, secureContext }),
  };
  return { url, pid, images, call, network };
}

async function addEdge(pool: ServerPool, { url, call, network }: Hub, node: string): Promise<Edge> {
  const { token }: { readonly token: string } = JSON.parse(await call("/api/v1/robots", { name: node }));
  await call("/api/v1/access/grant", { who: node, rights: ["pull"], match: "bench/**" });
  const file = join(pool.folder, `${node}.json`);
  await writeFile(file, JSON.stringify({ auths: { [new URL(url).host]: { username: node, password: token } } }));
  const authFile = new AuthFile(file, { environment: {}, clock: systemClock });
  await authFile.reload();
  return { node, client: new HttpUpstreams({ environment: {}, authFile, network }) };
}

async function listForever({ client }: Edge, { url }: Hub, firstMs: number, signal: AbortSignal): Promise<never> {
  for (let pauseMs = firstMs; ; pauseMs = EVERY_MS) {
    await sleep(pauseMs, undefined, { signal });
    await client.catalog({ url, project: "" }, signal);
    for (const remote of REPOSITORIES) await client.meridianApi.digests({ url, remote }, signal);
  }
}

/** Each report has one pull, and another figure for the free disk. */
async function reportForever({ node, client }: Edge, { url, images }: Hub, signal: AbortSignal): Promise<never> {
  const instance = randomBytes(8).toString("hex");
  const pulls = images.slice(0, 1).map(({ repository, tag }) => ({ repository, reference: tag, agoMs: 0 }));
  const fixed = { node, version: VERSION, match: "bench/**", images: REPOSITORIES.length, behind: 0 };
  for (let freeBytes = 2 ** 36; ; freeBytes -= 4096) {
    const status = { ...fixed, state: "current", freeBytes, totalBytes: 2 ** 37 } as const;
    const receipt = await client.meridianApi.report(
      { url, project: "" },
      { instance, status, answers: [], pulls },
      signal,
    );
    if (receipt === undefined) throw new Error("the hub takes no reports");
    await sleep(receipt.periodMs, undefined, { signal });
  }
}
