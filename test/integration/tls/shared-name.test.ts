import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { hostsOf } from "../../../nodes/platform/tls/ca.ts";
import { type } from "../../support/clients/cli-session.ts";
import { eventually } from "../../support/eventually.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";

const SHARED = "https://registry.example.test";
const folder = await mkdtempDisposable(join(tmpdir(), "meridian-shared-name-"));
afterAll(async () => await folder.remove());
await type(["cert", "create-ca", "--dir", folder.path]);

async function certify(node: string, flags: string) {
  const { exitCode, err } = await type(["cert", "create-node", node, "--dir", folder.path, ...flags.split(" ")]);
  expect(exitCode, err).toBe(0);
  return { certFile: join(folder.path, `${node}.crt`), keyFile: join(folder.path, `${node}.key`) };
}

async function warningsOf(keys: object): Promise<string> {
  const file = join(folder.path, "node.yaml");
  await writeFile(file, JSON.stringify({ node: "eu-1", ...keys }));
  const { exitCode, err } = await type(["config", "check", file, "--elsewhere"]);
  expect(exitCode, err).toBe(0);
  return err;
}

function logInto(lines: string[]): Parameters<typeof startConfiguredNode>[1] {
  return (level, event, fields) => {
    if (level === "warn") lines.push(`${event} ${JSON.stringify(fields)}`);
  };
}

test("config check gives the command that adds the shared name to a certificate, and that keeps its other hosts", async () => {
  const keys = { tls: await certify("eu-1", "--host eu.example.test 10.0.1.5"), advertise: { shared: SHARED } };

  const [, flags = ""] = /meridian cert create-node eu-1 (.*)/.exec(await warningsOf(keys)) ?? [];
  await certify("eu-1", flags);

  expect(await warningsOf(keys)).toBe("");
  expect(hostsOf(await readFile(keys.tls.certFile, "utf8"))).toEqual(
    expect.arrayContaining(["eu.example.test", "10.0.1.5", "registry.example.test"]),
  );
});

test.each([
  [SHARED, true],
  ["https://[2001:db8::1]:5000", true],
  ["https://a.b.example.test", false],
  ["https://192.0.2.1", false],
])("a certificate for *.example.test and 2001:db8::1 covers %s: %s", async (shared, isCovered) => {
  const tls = await certify("wild", "--force --host *.example.test 2001:db8::1");

  expect((await warningsOf({ tls, advertise: { shared } })) === "").toBe(isCovered);
});

test.each([
  [{ advertise: { shared: SHARED, registry: `${SHARED}/` } }, "is the same as advertise.shared"],
  [{ tls: { certFile: "absent.crt", keyFile: "absent.key" } }, "cannot tell whether"],
  [{ auth: { sso: { issuer: SHARED, clientId: "a", consoleUrls: ["https://eu.example.test"] } } }, `lacks ${SHARED}`],
])("config check warns of %j", async (keys, warning) => {
  expect(await warningsOf({ advertise: { shared: SHARED }, ...keys })).toContain(warning);
});

test("a node warns of a certificate without the shared name at its start, and at a renewal", async () => {
  const logged: string[] = [];
  const count = (): number => logged.filter((line) => line.includes("not valid for registry.example.test")).length;
  const tls = await certify("us-1", "--host us.example.test");
  const keys = { data: join(folder.path, "us"), tls, advertise: { shared: SHARED } };
  onTestFinished((await startConfiguredNode(keys, logInto(logged))).stop);
  expect(count()).toBe(1);

  await certify("us-1", "--force");

  await eventually(async () => await Promise.resolve(count() === 2));
});

test("regions with one advertise.registry form a cluster, and are pointed to advertise.shared", async () => {
  const logged: string[] = [];
  const advertise = { registry: "https://localhost" };
  await using eu = await startConfiguredNode({ data: join(folder.path, "a"), advertise }, logInto(logged));
  const keys = { data: join(folder.path, "b"), node: "us-1", region: "us", join: [eu.peer], advertise };
  onTestFinished((await startConfiguredNode(keys)).stop);

  await eventually(async () => (await eu.client.get("/api/v1/cluster")).body.toString().split("uptimeMs").length === 3);

  expect(logged.filter((line) => line.includes("advertise.shared"))).toEqual([expect.stringContaining('"us-1"')]);
});
