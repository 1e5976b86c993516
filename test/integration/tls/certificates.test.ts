import { X509Certificate } from "node:crypto";
import { readFile, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, describe, expect, onTestFinished, test, vi } from "vitest";

import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { CertificateFiles } from "../../../nodes/platform/tls/certificate-files.ts";
import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import { type } from "../../support/clients/cli-session.ts";
import { requestWith, TestAuthority } from "../../support/fixtures/certificates.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const folder = await temporaryFolder();
const at = (name: string): string => join(folder.path, name);
afterAll(folder.remove);

test("meridian cert writes a signed certificate and a private key, and replaces nothing unasked", async () => {
  const cert = async (...words: string[]): Promise<number> =>
    (await type(["cert", ...words, "--dir", at("cli")])).exitCode;

  expect(await cert("create-node", "eu-1")).toBe(3);
  expect([await cert("create-ca"), await cert("create-node", "eu-1")]).toEqual([0, 0]);
  expect([await cert("create-ca"), await cert("create-node", "eu-1")]).toEqual([5, 5]);
  expect([await cert("create-node", "ca", "--force"), await cert("create-node", "a", "--host", "a:5000")]).toEqual([
    2, 2,
  ]);
  expect(await cert("create-node", "eu-1", "--force", "--host", "eu.example.com", "--host", "10.0.0.1")).toBe(0);

  const certificate = new X509Certificate(await readFile(at("cli/eu-1.crt")));
  expect(certificate.subjectAltName).toBe("DNS:eu-1, DNS:eu.example.com, IP Address:10.0.0.1");
  expect(certificate.verify(new X509Certificate(await readFile(at("cli/ca.crt"))).publicKey)).toBe(true);
  expect((await stat(at("cli/eu-1.key"))).mode & 0o777).toBe(0o600);
});

test("the advice of meridian cert also holds for nodes that init and join have set up", async () => {
  const advice = async (...words: string[]) => (await type(["cert", ...words, "--dir", at("advice")])).err;

  expect(await advice("create-ca")).toContain("Give it only to nodes that invite others or renew certificates.");
  expect(await advice("create-node", "eu-1")).toContain("Unless these files replace those that eu-1 has, add");
});

test("renewing a certificate keeps its hosts, and names those that --host leaves out", async () => {
  const cert = async (line: string) => await type(["cert", ...line.split(" "), "--dir", at("renewal")]);
  const hosts = async () => new X509Certificate(await readFile(at("renewal/eu-1.crt"))).subjectAltName;
  await cert("create-ca");
  await cert("create-node eu-1 --force --host eu.example.com,*.example.org,10.0.0.1,fd00::1");
  const before = await hosts();

  expect(await cert("create-node eu-1 --force --quiet")).toMatchObject({ exitCode: 0, err: "" });
  expect(await hosts()).toBe(before);

  const { err } = await cert("create-node eu-1 --force --quiet --host EU.example.com,fd00:0::1");
  expect(err).toContain("no longer valid for *.example.org, 10.0.0.1;");

  await writeFile(at("renewal/eu-1.crt"), "damaged");
  expect((await cert("create-node eu-1 --force")).err).toContain("cannot read the hosts");
});

test.each([
  [{ subject: { CN: "EU-1.corp.example" }, subjectaltname: "DNS:us-1" }, "eu-1"],
  [{ subjectaltname: "IP Address:10.0.0.1, DNS:eu-1.meridian.svc, DNS:us-1" }, "eu-1"],
  [{ subject: { CN: "*.corp.example" } }, undefined],
  [{}, undefined],
])("the certificate %j names the node %s", (certificate, node) => {
  expect(certifiedNode(certificate)).toBe(node);
});

describe("when the files change", () => {
  test("both listeners use the new certificate and authority, and the metric shows the new expiry", async () => {
    const old = await TestAuthority.create(at("renewed"));
    await using node = await startConfiguredNode({ data: at("data"), ...(await old.configure("eu-1")) });
    const daysLeft = async (): Promise<number[]> =>
      [...(await node.metrics()).matchAll(/^meridian_certificate_expiry_timestamp_seconds\S+ (\d+)/gm)].map(
        ([, seconds]) => Math.round((Number(seconds) - Date.now() / 1000) / 86_400),
      );
    expect(await daysLeft()).toEqual([1, 1]);

    const renewed = await TestAuthority.create(at("renewed"));
    await renewed.configure("eu-1", 9);

    await expect.poll(daysLeft).toEqual([9, 9]);
    for (const address of [node.registry, node.peer]) {
      expect((await requestWith(await renewed.issue("us-1"), `https://${address}/v2/`)).statusCode).toBe(200);
    }
    await expect(
      requestWith({ ...(await old.issue("us-1")), ca: renewed.ca }, `https://${node.peer}/v2/`),
    ).rejects.toThrow();
  });

  test.each([
    ["has expired", -10],
    ["is not valid before", 10],
  ])("to a certificate that %s, the valid one stays", async (problem, days) => {
    const authority = await TestAuthority.create(at(`dated${days}`));
    const { tls: files } = await authority.configure("eu-1");
    const telemetry = new SimTelemetry();
    const source = await CertificateFiles.open({ files, listener: "registry", telemetry });
    onTestFinished(() => source.close());
    const before = source.current();
    vi.setSystemTime(Date.now() + days * 86_400_000);
    const { cert, key } = await authority.issue("eu-1").finally(() => vi.useRealTimers());

    await writeFile(files.keyFile, key);
    await writeFile(files.certFile, cert);

    await expect.poll(() => String(telemetry.logs.at(-1)?.fields["problem"])).toContain(problem);
    expect(source.current()).toEqual(before);
  });

  test("to something unusable, the previous certificate stays", async () => {
    const { tls: files } = await (await TestAuthority.create(at("broken"))).configure("eu-1");
    const telemetry = new SimTelemetry();
    const source = await CertificateFiles.open({ files, listener: "registry", telemetry });
    onTestFinished(() => source.close());
    const before = source.current();

    await writeFile(files.certFile, before.cert.slice(0, 200));

    await expect
      .poll(() => telemetry.logs.at(-1)?.fields["problem"])
      .toBe(`${files.certFile} is not a certificate in PEM format`);
    expect(source.current()).toEqual(before);
  });
});

test.each([
  [{ certFile: at("a/absent.crt") }, /no such file.*absent.crt/],
  [{ keyFile: at("a/us-1.key") }, /us-1.key is not the key of/],
  [{ keyFile: at("a/eu-1.crt") }, /eu-1.crt is not a private key/],
  [{ certFile: at("a/us-1.crt"), keyFile: at("a/us-1.key") }, /is a certificate for us-1, and this node is eu-1/],
  [{ caFile: at("b/ca.crt") }, /is not signed by a CA in/],
])("a node does not start with the wrong files (%#)", async (wrong, message) => {
  const authority = await TestAuthority.create(at("a"));
  await TestAuthority.create(at("b"));
  await authority.configure("us-1");
  const { peers } = await authority.configure("eu-1");

  await expect(startConfiguredNode({ data: at("unused"), peers: { tls: { ...peers.tls, ...wrong } } })).rejects.toThrow(
    message,
  );
});
