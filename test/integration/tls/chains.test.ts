/** Certificate files as operators and their tools put them together. */
import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { CertificateFiles } from "../../../nodes/platform/tls/certificate-files.ts";
import { type } from "../../support/clients/cli-session.ts";
import { authority, days, leaf } from "../../support/fixtures/certificate-chains.ts";
import { requestWith } from "../../support/fixtures/certificates.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const folder = await temporaryFolder();
afterAll(folder.remove);

const EXPIRED = days(-900, -1);
const root = await authority("CN=root");
const intermediate = await authority("CN=intermediate", root);
const [eu, us] = [await leaf("eu-1", intermediate), await leaf("us-1", intermediate)];
const oldRoot = await authority("CN=old root", undefined, EXPIRED);
const expiredCopy = await authority(root.name, undefined, { ...EXPIRED, keys: root.keys });
const crossSigned = await authority(root.name, oldRoot, { ...EXPIRED, keys: root.keys });
const expiredIntermediate = await authority(intermediate.name, root, { ...EXPIRED, keys: intermediate.keys });
const CHAIN = eu.pem + intermediate.pem;

async function filesWith(cert: string, ca = root.pem) {
  const data = await mkdtemp(join(folder.path, "node-"));
  const tls = { certFile: join(data, "tls.crt"), keyFile: join(data, "tls.key") };
  const caFile = join(data, "ca.crt");
  await Promise.all([writeFile(tls.certFile, cert), writeFile(tls.keyFile, eu.keyPem), writeFile(caFile, ca)]);
  return { data: join(data, "data"), tls, peers: { tls: { ...tls, caFile } } };
}

async function opened(files: Parameters<typeof CertificateFiles.open>[0]["files"]): Promise<CertificateFiles> {
  const source = await CertificateFiles.open({ files, listener: "registry", telemetry: new SimTelemetry() });
  onTestFinished(() => source.close());
  return source;
}

test.each([
  ["the leaf last", root.pem + intermediate.pem + eu.pem, root.pem],
  ["no line end between the certificates", eu.pem.trim() + intermediate.pem.trim(), oldRoot.pem.trim() + root.pem],
  ["a byte order mark in place of that line end", `${eu.pem.trim()}\uFEFF${intermediate.pem}`, root.pem],
  ["an empty line after each line", CHAIN.replaceAll("\n", "\r\r\n"), root.pem],
  ["an expired root of another CA", CHAIN + oldRoot.pem, oldRoot.pem + root.pem],
  ["an expired copy of the root", CHAIN + expiredCopy.pem, expiredCopy.pem + root.pem],
  ["the root, cross-signed by an expired one", CHAIN + crossSigned.pem + oldRoot.pem, oldRoot.pem + root.pem],
  ["a trusted intermediate beside its expired root", CHAIN, intermediate.pem + expiredCopy.pem],
  ["an expired copy of the intermediate beside the root", CHAIN, expiredIntermediate.pem + root.pem],
])("files with %s serve clients and peers, and count as valid", async (_, cert, ca) => {
  const keys = await filesWith(cert, ca);
  const caller = { cert: us.pem + intermediate.pem, key: us.keyPem, ca: root.pem };

  await using node = await startConfiguredNode(keys);

  for (const address of [node.registry, node.peer]) {
    expect((await requestWith(caller, `https://${address}/v2/`)).statusCode).toBe(200);
  }
  for (const files of [keys.tls, keys.peers.tls]) expect((await opened(files)).whyInvalid()).toBeUndefined();
});

test("a renewal whose chain ends in an expired root is loaded", async () => {
  const { tls } = await filesWith(CHAIN);
  const source = await opened(tls);
  const renewed = await leaf("eu-1", intermediate, { keys: eu.keys });

  await writeFile(tls.certFile, renewed.pem + intermediate.pem + expiredCopy.pem);

  await expect.poll(() => source.current().cert).toContain(renewed.pem);
});

test("the expiry of the leaf's own issuer, or of the only CA, makes a certificate invalid", async () => {
  const { tls } = await filesWith(eu.pem + expiredIntermediate.pem + root.pem);
  const { peers } = await filesWith(CHAIN, expiredCopy.pem + oldRoot.pem);

  for (const files of [tls, peers.tls]) expect((await opened(files)).whyInvalid()).toMatch(/^has expired at/);
});

test("a node whose CAs have all expired admits no peer", async () => {
  await using node = await startConfiguredNode(await filesWith(CHAIN, expiredCopy.pem));
  const caller = { cert: us.pem + intermediate.pem, key: us.keyPem, ca: root.pem };

  await expect(requestWith(caller, `https://${node.peer}/v2/`)).rejects.toThrow();
});

test("meridian cert signs with the CA of the key, wherever it is in ca.crt, and keeps the hosts of a leaf that is last", async () => {
  const dir = await mkdtemp(join(folder.path, "certs-"));
  await writeFile(join(dir, "ca.crt"), oldRoot.pem + root.pem);
  await writeFile(join(dir, "ca.key"), root.keyPem);
  await writeFile(join(dir, "eu-1.crt"), intermediate.pem + eu.pem);

  const { exitCode, err } = await type(["cert", "create-node", "eu-1", "--dir", dir, "--force", "--host", "a.test"]);

  expect([exitCode, err]).toEqual([0, expect.stringContaining("no longer valid for 127.0.0.1")]);
});
