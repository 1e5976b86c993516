import { mkdtemp, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { authority, type Certified, days, leaf } from "../../support/fixtures/certificate-chains.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { probe, startFront } from "../cli/probe/front.ts";

const folder = await temporaryFolder();
afterAll(folder.remove);

const root = await authority("CN=root", undefined, days(-1, 3650));
const endingRoot = await authority("CN=ending root", undefined, days(-3650, 60));
const ENDING = days(-360, 5);
const caFile = join(folder.path, "ca.crt");
await writeFile(caFile, root.pem + endingRoot.pem);

async function filesOf(own: Certified, ...chain: readonly Certified[]) {
  const directory = await mkdtemp(join(folder.path, "tls-"));
  const files = { certFile: join(directory, "tls.crt"), keyFile: join(directory, "tls.key") };
  await writeFile(files.certFile, [own, ...chain].map(({ pem }) => pem).join(""));
  await writeFile(files.keyFile, own.keyPem);
  return files;
}

async function warningsOf(keys: object, ...flags: readonly string[]): Promise<readonly string[]> {
  const file = join(folder.path, "node.yaml");
  await writeFile(file, JSON.stringify({ node: "eu-1", ...keys }));
  const { exitCode, err } = await type(["config", "check", file, ...flags]);
  expect(exitCode, err).toBe(0);
  return err.split("\n").filter(Boolean);
}

async function statusAlerts(server: string): Promise<readonly string[]> {
  const { exitCode, out, err } = await type(["status", "--server", server, "--ca-file", caFile]);
  expect(exitCode, err).toBe(0);
  return out.match(/^!.*certificate.*?(?= \d{4}-)/gm) ?? [];
}

test.each([
  ["a year, with 15 days left", days(-350, 15), undefined],
  ["a year, with 13 days left", days(-352, 13), "expires"],
  ["90 days, when certbot renews it", days(-60, 30), undefined],
  ["six days, when half are over", days(-3, 3), undefined],
  ["24 hours, when cert-manager renews it", days(-16 / 24, 8 / 24), undefined],
  ["24 hours, with five left", days(-19 / 24, 5 / 24), "expires"],
  ["a day, backdated by another", days(-1, 0.999_99), "expires"],
  ["the past", days(-9, -1), "expired"],
  ["the future", days(1, 365), "is not valid before"],
] as const)("config check judges a certificate for %s", async (_, dates, verdict) => {
  const tls = await filesOf(await leaf("eu-1", root, dates));

  expect(await warningsOf({ tls })).toEqual(
    verdict === undefined ? [] : [expect.stringContaining(`certificate of ${tls.certFile} ${verdict} 20`)],
  );
});

test("config check names the CA that a peer certificate needs, and files that it could not read", async () => {
  const under = async (ca: Certified) => ({ peers: { tls: { ...(await filesOf(await leaf("eu-1", ca))), caFile } } });

  expect(await warningsOf(await under(root))).toEqual([]);
  expect(await warningsOf(await under(endingRoot))).toEqual([expect.stringMatching(/CA .*ending root.* expires 20/)]);
  const tls = await filesOf(await leaf("eu-1", endingRoot), endingRoot);
  expect(await warningsOf({ tls, peers: { tls: { ...tls, caFile } } })).toHaveLength(1);
  expect(await warningsOf({ tls: { certFile: "absent.crt", keyFile: "absent.key" } }, "--elsewhere")).toEqual([
    expect.stringMatching(/cannot tell whether .*absent.crt is valid: no such file/),
  ]);
});

test("an intermediate is named only if it ends before the leaf, whose renewal replaces it", async () => {
  const intermediate = await authority("CN=intermediate", root, days(-900, 30));
  const until = async (end: number) => await filesOf(await leaf("eu-1", intermediate, days(-1, end)), intermediate);

  expect(await warningsOf({ tls: await until(20) })).toEqual([]);
  expect(await warningsOf({ tls: await until(40) })).toEqual([expect.stringMatching(/CA .*intermediate.* expires/)]);
});

test("status names the client, peer and CA certificates of another member, until they are renewed", async () => {
  const own = { ...(await filesOf(await leaf("eu-1", root))), caFile };
  await using eu = await startConfiguredNode({ data: join(folder.path, "eu"), peers: { tls: own } });
  const ending = await leaf("us-1", root, ENDING);
  const tls = await filesOf(ending);
  const peers = { tls: { ...(await filesOf(await leaf("us-1", endingRoot, days(-360, 3)))), caFile } };
  const keys = { data: join(folder.path, "us"), node: "us-1", region: "us", join: [eu.peer], tls, peers };
  await using us = await startConfiguredNode(keys);
  const [ofRegistry, ...ofPeer] = [
    "! the registry certificate of us-1 expires",
    "! the peer certificate of us-1 expires",
    "! the CA certificate (CN=ending root) of us-1 expires",
  ];

  await expect.poll(async () => await statusAlerts(eu.registry)).toEqual([ofRegistry, ...ofPeer]);
  expect(await statusAlerts(`https://${us.registry}`)).toEqual([ofRegistry, ...ofPeer]);
  const [, due] =
    /^meridian_certificate_renewal_due_timestamp_seconds{listener="registry"} (\d+)/m.exec(await us.metrics()) ?? [];
  expect(Math.round((Number(due) - Date.now() / 1000) / 86_400)).toBe(5 - 14);

  await writeFile(tls.certFile, (await leaf("us-1", root, { keys: ending.keys })).pem);
  await expect.poll(async () => await statusAlerts(eu.registry)).toEqual(ofPeer);
});

test("probe and status warn of the certificate of a proxy and of its CA, and still succeed", async () => {
  await using node = await startConfiguredNode({ data: join(folder.path, "behind"), trustedProxies: ["127.0.0.1"] });
  const through = async (own: Certified, ...chain: readonly Certified[]) => {
    const cert = [own, ...chain].map(({ pem }) => pem).join("");
    await using front = await startFront(node.client.port, undefined, { cert, key: own.keyPem });
    const { exitCode, passed, err } = await probe([`${front.origin}/probe`, "--ca-file", caFile, "--size", "1KiB"]);
    expect([exitCode, passed], err).toEqual([0, true]);
    return [...(err.match(/^warning.*?(?= \d{4}-)/gm) ?? []), ...(await statusAlerts(front.origin))];
  };
  const old = await authority("CN=old root", undefined, days(-900, -1));
  const crossSigned = await authority(root.name, old, { ...days(-900, -1), keys: root.keys });

  expect(await through(await leaf("proxy", root), crossSigned)).toEqual([]);
  expect(await through(await leaf("proxy", root, ENDING))).toEqual([
    "warning: the registry certificate of 127.0.0.1 expires",
    "! the registry certificate of 127.0.0.1 expires",
  ]);
  expect(await through(await leaf("proxy", endingRoot))).toEqual([
    "warning: the CA certificate (CN=ending root) of 127.0.0.1 expires",
    "! the CA certificate (CN=ending root) of 127.0.0.1 expires",
  ]);
});
