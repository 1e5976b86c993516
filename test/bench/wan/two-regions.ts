/** Nodes in eu and in one far region, with a link between the regions and mutual TLS between the nodes. */
import { join } from "node:path";
import { addressOf as listenerOf } from "../../../cluster-sim/lab/link-proxy.ts";
import { WAN } from "../../../cluster-sim/lab/network.ts";
import type { TestAuthority } from "../../support/fixtures/certificates.ts";
import type { S3Server } from "../../support/servers/s3-server.ts";
import { startRelay } from "../../support/upstreams/relay.ts";
import { type LinkedNodes, startLinkedNodes } from "../../support/wan/linked-nodes.ts";
import { openProxyLink } from "../../support/wan/proxy-link.ts";
import type { LinkShape, WanLink } from "../../support/wan/wan-link.ts";
import { callApi, createAdmin } from "../harness/admin.ts";
import { type ServerPool, withServerPool } from "../harness/contestants.ts";
import { type Address, headerOf } from "../harness/exchange.ts";
import { nameProfiles } from "../harness/profiles.ts";
import { expectServed, type Image, pushLikeDocker } from "./images.ts";
import { addressOf, LINK_BYTES_PER_SECOND, openWanLink } from "./link.ts";
import { startClock } from "./rounds.ts";
import { StoreWatch, WATCHER } from "./store-watch.ts";

export type TwoRegions = {
  readonly cluster: LinkedNodes;
  readonly link: WanLink;
  readonly far: string;
  readonly pool: ServerPool;
  readonly authority: TestAuthority;
  readonly roundTripMs: number;
  /** The registries of the first node in eu and in the far region. With `isSecure`, they log in as `admin`. */
  readonly source: Address;
  readonly target: Address;
  /** Watches the target. With `isSecure` its calls are refused, because it does not share the nodes' accounts. */
  readonly watch: StoreWatch;
};

type Layout = {
  readonly far: "us" | "ap";
  readonly nodesEach?: number;
  /** By default 50 MiB/s, with the lab's round trip to `far`. */
  readonly shape?: LinkShape;
  /** Keeps the proxy even as root, for nodes that must reach other servers on loopback. */
  readonly isOnLoopback?: boolean;
  readonly hasTunnels?: boolean;
  /** Whether clients need TLS and a login. */
  readonly isSecure?: boolean;
  /** Stores the blobs of eu. */
  readonly s3?: S3Server;
};

/** Repositories below `eager/` and `concern/`, and those of `alsoEager`, are copied. The others stay where they are. */
export function policyOf(...alsoEager: readonly string[]): string {
  const regions = { "*": "eager" };
  const replication = [
    ...["eager/**", ...alsoEager].map((match) => ({ match, regions })),
    { match: "concern/**", regions, writeConcern: { regions: 2, timeout: "60s", onTimeout: "fail" } },
    { match: "**", minRegions: 1 },
  ];
  return JSON.stringify({ replication });
}

export async function inTwoRegions<Result>(
  {
    far,
    nodesEach = 1,
    shape = labShapeTo(far),
    isOnLoopback = false,
    hasTunnels = false,
    isSecure = false,
    s3,
  }: Layout,
  work: (regions: TwoRegions) => Promise<Result>,
): Promise<Result> {
  return await withServerPool(async (pool) => {
    await using link = isOnLoopback ? openProxyLink(shape) : await openWanLink(shape, pool.folder);
    // The S3 server listens on loopback, which a namespace does not share.
    await using relay =
      s3 && (await startRelay({ host: link.source.gateway, port: 0 }, addressOf(new URL(s3.config.endpoint).host)));
    const storage = relay && { driver: "s3", s3: { ...s3.config, endpoint: `http://${listenerOf(relay)}` } };
    const admin = isSecure ? await createAdmin(join(pool.folder, "admin-password")) : undefined;
    const auth = admin && { adminPasswordFile: admin.passwordFile };
    const shared = { hasTunnel: hasTunnels, hasTls: isSecure };
    const plans = Array.from({ length: nodesEach }, (_, index) => [
      { name: `eu-${index + 1}`, region: "eu", site: link.source, keys: { auth, storage }, ...shared },
      { name: `${far}-${index + 1}`, region: far, site: link.target, keys: { auth }, ...shared },
    ]);
    await using cluster = await startLinkedNodes(link, pool.folder, plans.flat());
    const { authority, nodes, node } = cluster;
    const login = admin && { isTls: true, authorization: admin.authorization };
    const source = { ...addressOf(node("eu").registry), ...login };
    const target = { ...addressOf(node(far).registry), ...login };

    for (const { pid, name } of nodes) nameProfiles(pid, name);
    await callApi(source, authority, { method: "PUT", path: "policies", json: { text: policyOf() } });
    for (const { peer } of nodes) await expectMutualTls(peer, authority);
    using watch = new StoreWatch(node(far).peer, await authority.issue(WATCHER));
    if (!isSecure) await watch.have([]);
    return await work({ cluster, link, far, pool, authority, roundTripMs: shape.roundTripMs, source, target, watch });
  });
}

function labShapeTo(far: string): LinkShape {
  return { roundTripMs: WAN[`eu-${far}`] ?? Number.NaN, bytesPerSecond: LINK_BYTES_PER_SECOND, lossPercent: 0 };
}

/** Both times count from the upload's first byte. */
export async function pushUntilResident(
  regions: TwoRegions,
  image: Image,
  through = regions.source,
): Promise<{ readonly pushedMs: number; readonly residentMs: number }> {
  const elapsedMs = startClock();
  await pushLikeDocker(through, image);
  const pushedMs = elapsedMs();
  await regions.watch.untilResident([image]);
  const residentMs = elapsedMs();
  await expectLocal(regions, [image]);
  return { pushedMs, residentMs };
}

/** @throws unless the target serves every blob from its own store. */
export async function expectLocal({ target }: TwoRegions, images: readonly Image[]): Promise<void> {
  await expectServed(target, images, ({ head }) => headerOf(head, "meridian-source") === "local");
}

/** Only a listener that speaks TLS and reads its caller's certificate can object to the name in it. */
export async function expectMutualTls(peer: string, authority: TestAuthority): Promise<void> {
  using misnamed = new StoreWatch(peer, await authority.issue("another"));
  const outcome = await misnamed.have([]).then(() => "it answered", String);
  if (!outcome.includes("certificate of another")) throw new Error(`${peer} does not use mutual TLS: ${outcome}`);
}
