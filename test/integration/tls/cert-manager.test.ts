/** Peer certificates as cert-manager's CA issuer writes them, in folders as the kubelet mounts a Secret. */
// oxlint-disable-next-line import/no-unassigned-import -- @peculiar/x509 needs this polyfill before it loads
import "reflect-metadata";

import { KeyObject, subtle } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, rename, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import {
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from "@peculiar/x509";
import { expect, onTestFinished, test, vi } from "vitest";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import type { TlsMaterial } from "../../../nodes/ports/tls.ts";
import { PeerTls } from "../../../nodes/rpc/tls/peer-tls.ts";
import { invariant } from "../../../shared/invariant.ts";
import { eventually } from "../../support/eventually.ts";
import { authority, type Certified, EC } from "../../support/fixtures/certificate-chains.ts";
import { requestWith } from "../../support/fixtures/certificates.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const RSA = { name: "RSASSA-PKCS1-v1_5", modulusLength: 2048, publicExponent: Uint8Array.of(1, 0, 1), hash: "SHA-256" };

type Secret = Required<TlsMaterial>;

const nodeKeys = await subtle.generateKey(RSA, true, ["sign", "verify"]);
const root = await authority("CN=root");
const intermediate = await authority("CN=registry", root);

/** A Certificate with only `dnsNames`: no subject, no extended key usage, and an RSA key in PKCS#1. */
async function issue(node: string, issuer: Certified, ca: Certified): Promise<Secret> {
  const certificate = await X509CertificateGenerator.create({
    issuer: issuer.name,
    publicKey: nodeKeys.publicKey,
    signingKey: issuer.keys.privateKey,
    signingAlgorithm: EC,
    extensions: [
      new KeyUsagesExtension(KeyUsageFlags.digitalSignature | KeyUsageFlags.keyEncipherment, true),
      new SubjectAlternativeNameExtension(
        [
          { type: "dns", value: `${node}.example.test` },
          { type: "ip", value: "127.0.0.1" },
        ],
        true,
      ),
    ],
  });
  const key = KeyObject.from(nodeKeys.privateKey).export({ type: "pkcs1", format: "pem" });
  return { cert: `${certificate.toString("pem")}\n${issuer.pem}`, key, ca: ca.pem };
}

async function swapIn(folder: string, secret: Secret): Promise<void> {
  const version = await mkdtemp(join(folder, "..version"));
  for (const [name, text] of Object.entries(secret)) await writeFile(join(version, name), text);
  await symlink(version, join(folder, "..data_tmp"));
  await rename(join(folder, "..data_tmp"), join(folder, "..data"));
}

async function start(node: string, secret: Secret, ...seeds: readonly string[]) {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const mount = join(path, "secret");
  await mkdir(mount);
  await swapIn(mount, secret);
  for (const name of Object.keys(secret)) await symlink(join("..data", name), join(mount, name));
  const tls = { caFile: join(mount, "ca"), certFile: join(mount, "cert"), keyFile: join(mount, "key") };
  return { ...(await startConfiguredNode({ node, data: join(path, "data"), join: seeds, peers: { tls } })), mount };
}

async function expectMet(...nodes: readonly ConfiguredNode[]): Promise<void> {
  for (const node of nodes) {
    await eventually(async () => (await node.metrics()).includes('meridian_peers{reachability="reachable"} 1'));
  }
}

async function isLetIn({ peer }: ConfiguredNode, secret: Secret): Promise<boolean> {
  return (await requestWith(secret, `https://${peer}/v2/`).catch(() => undefined))?.statusCode === 200;
}

test("an intermediate in ca.crt is trusted, and nothing else under its root", async () => {
  await using first = await start("eu-0", await issue("eu-0", intermediate, intermediate));
  await using second = await start("eu-1", await issue("eu-1", intermediate, intermediate), first.peer);

  await expectMet(first, second);
  expect(await isLetIn(first, await issue("eu-2", intermediate, root))).toBe(true);
  expect(await isLetIn(first, await issue("eu-2", await authority("CN=other", root), root))).toBe(false);
});

test("a renewed Secret replaces the certificate and the authority", async () => {
  await using first = await start("eu-0", await issue("eu-0", intermediate, root));
  const nextRoot = await authority("CN=root");
  const next = await authority("CN=registry", nextRoot);

  await swapIn(first.mount, await issue("eu-0", next, nextRoot));
  await using second = await start("eu-1", await issue("eu-1", next, nextRoot), first.peer);

  await expectMet(first, second);
  expect(await isLetIn(first, await issue("eu-2", intermediate, nextRoot))).toBe(false);
});

function peerTlsOf(secret: Secret): PeerTls {
  return new PeerTls({ current: () => secret, onChange: () => undefined }, new SimTelemetry());
}

/** Returns a function that tells, for gRPC and for forwarded requests, whether a new connection is accepted. */
async function connecting(caller: PeerTls, callee: PeerTls): Promise<() => Promise<readonly boolean[]>> {
  const listener = callee.createListener((socket) => void socket.on("error", () => undefined).end("welcome"));
  await once(listener.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void listener.close());
  const bound = listener.address();
  invariant(typeof bound === "object" && bound !== null, "a listening socket has a port");
  const isAccepted = async (protocol: "h2" | "http/1.1"): Promise<boolean> => {
    const socket = caller.connect({ address: `127.0.0.1:${bound.port}`, protocol, accepts: () => true });
    return (await readText(socket).catch(() => "")) === "welcome";
  };
  return async () => [await isAccepted("h2"), await isAccepted("http/1.1")];
}

test.each(["caller", "callee"])("a running %s trusts an intermediate only between its dates", async (side) => {
  const [startMs, endMs] = [Date.now() - 3_600_000, Date.now() + 3_600_000];
  const brief = await authority("CN=brief", root, { notBefore: new Date(startMs), notAfter: new Date(endMs) });
  const judge = peerTlsOf(await issue("eu-0", intermediate, brief));
  const other = peerTlsOf(await issue("eu-1", brief, root));
  const attempt = side === "caller" ? await connecting(judge, other) : await connecting(other, judge);
  onTestFinished(() => void vi.useRealTimers());

  vi.setSystemTime(startMs - 2_000);
  expect.soft(await attempt()).toEqual([false, false]);
  vi.setSystemTime(startMs + 2_000);
  expect(await attempt()).toEqual([true, true]);
  vi.setSystemTime(endMs + 2_000);
  expect(await attempt()).toEqual([false, false]);
});

test("an expired intermediate admits nobody, and does not affect the other authorities", async () => {
  const expired = await authority("CN=expired", root, { notBefore: new Date(1_000), notAfter: new Date(2_000) });
  const secret = await issue("eu-0", intermediate, intermediate);
  await using node = await start("eu-0", { ...secret, ca: expired.pem + secret.ca });

  expect(await isLetIn(node, await issue("eu-1", intermediate, root))).toBe(true);
  expect(await isLetIn(node, await issue("eu-1", expired, root))).toBe(false);
});
