import { mkdir, readdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

import { type } from "../../support/clients/cli-session.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

let folder: string;
let file: string;
let remove: () => Promise<void>;

beforeEach(async () => {
  ({ path: folder, remove } = await temporaryFolder());
  file = join(folder, "node.yaml");
});

afterEach(async () => {
  await remove();
});

describe("meridian config check, like the start,", () => {
  const at = (name: string): string => join(folder, name);
  const check = async (keys: object, ...flags: readonly string[]) => {
    await writeFile(file, JSON.stringify({ data: at("data/node"), ...keys }));
    return await type(["config", "check", file, ...flags]);
  };
  const oidc = { name: "ci", issuer: "https://issuer.test", audience: "registry", claims: { a: "b" } };
  const peerTls = (path: string) => ({ caFile: path, certFile: at("own.crt"), keyFile: at("own.key") });

  test.each<(path: string) => object>([
    (secretFile) => ({ webhooks: [{ url: "http://127.0.0.1/", secretFile }] }),
    (path) => ({ tls: { certFile: path, keyFile: path } }),
    (path) => ({ peers: { tls: { ...peerTls(path), caKeyFile: path, selfIssue: true } } }),
    (adminPasswordFile) => ({ auth: { adminPasswordFile } }),
    (initialPasswordFile) => ({ auth: { initialPasswordFile } }),
    (htpasswdFile) => ({ auth: { htpasswdFile } }),
    (jwksFile) => ({ auth: { oidc: [{ ...oidc, jwksFile }] } }),
    (clientSecretFile) => ({ auth: { sso: { issuer: oidc.issuer, clientId: "a", clientSecretFile } } }),
    (upstreamAuthFile) => ({ upstreamAuthFile }),
    (joinFile) => ({ joinFile }),
    (accountKeyFile) => ({
      storage: { driver: "azure", azure: { account: "acme", container: "images", accountKeyFile } },
    }),
  ])("needs each file, unless the node runs elsewhere (%#)", async (keysWith) => {
    const keys = keysWith(at("absent"));

    expect(await check(keys)).toMatchObject({ exitCode: 1, err: expect.stringMatching(/would not start.*absent/s) });
    expect(await check(keys, "--elsewhere")).toMatchObject({ exitCode: 0 });
  });

  test.each([
    ["data/node", "cannot write the data directory"],
    ["data/node/restore.incomplete", "has not finished"],
    ["data/node/format.json", "is damaged"],
    ["data/node/blob-store.json", "this node's blobs are in a bucket"],
  ])("refuses a data directory with the file %s", async (name, message) => {
    await mkdir(dirname(at(name)), { recursive: true });
    await writeFile(at(name), "x");

    expect(await check({})).toMatchObject({ exitCode: 1, err: expect.stringContaining(message) });
  });

  test("names every failure, also an address that this machine lacks", async () => {
    const { err } = await check({ listen: { ops: "192.0.2.1:9000" }, insecure: true, joinFile: at("absent") });

    expect(err).toMatch(/cannot use joinFile.*\n {2}cannot listen on 192.0.2.1:9000: this machine has no such address/);
  });

  test("accepts a CA from which the node would issue its certificate, and writes nothing", async () => {
    await type(["cert", "create-ca", "--dir", folder]);
    const tls = { ...peerTls(at("ca.crt")), caKeyFile: at("ca.key"), selfIssue: true };

    expect(await check({ peers: { tls } })).toMatchObject({ exitCode: 0 });
    expect((await readdir(folder)).toSorted()).toEqual(["ca.crt", "ca.key", "node.yaml"]);
  });
});

test("the container image opens nothing without accounts, not even as an edge, unless it is told to", async () => {
  const check = async (environment: Record<string, string>) =>
    await type(["config", "check", "deploy/config.yaml", "--elsewhere"], { environment });
  const edge = { MERIDIAN_FOLLOW_URL: "https://hub.test" };

  expect(await check(edge)).toMatchObject({ exitCode: 1, err: expect.stringContaining("set insecure: true") });
  expect(await check({ ...edge, MERIDIAN_INSECURE: "true" })).toMatchObject({ exitCode: 0 });
});

describe("meridian config check", () => {
  test("names the node that a valid file belongs to", async () => {
    await writeFile(file, "node: eu-1\nregion: eu\n");

    expect(await type(["config", "check", file])).toEqual({
      exitCode: 0,
      out: `${file}: valid, for node eu-1 in region eu\n`,
      err: "",
    });
  });

  test("reports every mistake at once, each with its line and the key that was probably meant", async () => {
    await writeFile(
      file,
      [
        "# a node",
        "node: eu-1",
        "regoin: eu",
        "listen:",
        "  registry: 127.0.0.1:5000",
        "  pear: 127.0.0.1:7000",
        "insecure: perhaps",
        "",
      ].join("\n"),
    );

    const { exitCode, out, err } = await type(["config", "check", file]);

    expect({ exitCode, out }).toEqual({ exitCode: 1, out: "" });
    expect(err.split("\n")).toEqual([
      "meridian config: the configuration has 3 mistakes",
      `  ${file}:3: regoin is not a known key; did you mean region?`,
      `  ${file}:6: listen.pear is not a known key; did you mean peer?`,
      `  ${file}:7: insecure must be true or false, not a string`,
      "  try:   meridian config schema lists every key; meridian config check FILE checks again",
      "",
    ]);
  });

  test("finds the line of an item in a list", async () => {
    await writeFile(file, "join:\n  - 127.0.0.1:7001\n  - nonsense\n");

    expect((await type(["config", "check", file])).err).toContain(`${file}:3: join.1 must be host:port`);
  });

  test.each([
    ["a tab for indentation", "listen:\n\tregistry: x\n", ":2:"],
    ["an open bracket", "join: [\n", ":"],
    ["a key twice", "node: a\nregion: b\nnode: c\n", ":3:"],
  ])("reports the line of %s", async (_, text, line) => {
    await writeFile(file, text);

    const { exitCode, err } = await type(["config", "check", file]);
    expect(exitCode).toBe(1);
    expect(err).toContain(`${file}${line}`);
  });

  test("refuses a small file that expands to millions of values", async () => {
    const lines = ["a: &a [x, x, x, x, x, x, x, x, x, x]"];
    for (let level = 0; level < 8; level += 1) {
      const inner = String.fromCharCode(97 + level);
      const outer = String.fromCharCode(98 + level);
      lines.push(`${outer}: &${outer} [${Array.from({ length: 10 }, () => `*${inner}`).join(", ")}]`);
    }
    await writeFile(file, lines.join("\n"));

    const { exitCode, err } = await type(["config", "check", file]);

    expect(exitCode).toBe(1);
    expect(err).toContain(`the configuration has a mistake\n  ${file}: Excessive alias count`);
  });

  test("reports an alias without an anchor as a mistake in the file", async () => {
    await writeFile(file, "node: *name\n");

    const { exitCode, err } = await type(["config", "check", file]);

    expect(exitCode).toBe(1);
    expect(err).toContain(`the configuration has a mistake\n  ${file}:1: Unresolved alias`);
  });

  test("names the variable when the mistake is in the environment", async () => {
    await writeFile(file, "region: eu\n");

    const { err } = await type(["config", "check", file], { environment: { MERIDIAN_REGION: "E U" } });
    expect(err).toContain("  MERIDIAN_REGION: region must be lower-case letters");
  });

  test("warns of variables that look meant for a node but match no key", async () => {
    await writeFile(file, "region: eu\n");

    const { exitCode, err } = await type(["config", "check", file], {
      environment: { MERIDIAN_REGOIN: "us", MERIDIAN_SERVER: "x" },
    });
    expect({ exitCode, err }).toEqual({
      exitCode: 0,
      err: "warning: MERIDIAN_REGOIN matches no key; did you mean MERIDIAN_REGION?\n",
    });
  });

  test("exits with 3 when the file does not exist", async () => {
    expect((await type(["config", "check", file])).exitCode).toBe(3);
  });
});

describe("meridian config print", () => {
  test("adds the defaults and applies the environment; its output is an equivalent configuration", async () => {
    await writeFile(file, "node: eu-1\nregion: eu\n");
    const environment = { MERIDIAN_LISTEN_REGISTRY: "127.0.0.1:6000", MERIDIAN_JOIN: "127.0.0.1:7001, 127.0.0.1:7002" };

    const printed = await type(["config", "print", file], { environment });
    await writeFile(file, printed.out);
    const again = await type(["config", "print", file, "--format", "json"]);

    expect(JSON.parse(again.out)).toMatchObject({
      node: "eu-1",
      region: "eu",
      data: "./data",
      listen: { registry: "127.0.0.1:6000", peer: "127.0.0.1:7000", ops: "127.0.0.1:9000" },
      join: ["127.0.0.1:7001", "127.0.0.1:7002"],
    });
    expect((await type(["config", "print", file])).out).toBe(printed.out);
  });

  test("reads the file that a node would read: the given one, or else MERIDIAN_CONFIG", async () => {
    const other = join(folder, "other.yaml");
    await writeFile(file, "node: eu-1\n");
    await writeFile(other, "node: us-1\n");
    const environment = { MERIDIAN_CONFIG: other };

    expect((await type(["config", "print"], { environment })).out).toContain("node: us-1\n");
    expect((await type(["config", "print", file], { environment })).out).toContain("node: eu-1\n");
  });
});

test("meridian config schema prints a JSON Schema that covers every key of config print", async () => {
  const schema: unknown = JSON.parse((await type(["config", "schema"])).out);
  const printed = (await type(["config", "print"])).out;

  expect(schema).toMatchObject({
    $schema: "https://json-schema.org/draft/2020-12/schema",
    additionalProperties: false,
  });
  const keys = [...printed.matchAll(/^ *([a-z]+):/gm)].flatMap(([, key]) => key ?? []);
  expect(keys.length).toBeGreaterThan(10);
  expect(keys.filter((key) => !JSON.stringify(schema).includes(`"${key}":`))).toEqual([]);
});

test("a pod's environment is understood: words split by underscores, 1 for true, ~, and Kubernetes' own variables", async () => {
  await writeFile(file, "data: ~/registry\n");
  const environment = {
    HOME: "/home/ops",
    MERIDIAN_REFUSE_DELETES: "1",
    MERIDIAN_LOG_LEVEL: "WARN",
    MERIDIAN_SERVICE_HOST: "10.0.0.1",
    MERIDIAN_EU_SERVICE_PORT_HTTP: "5000",
    MERIDIAN_PORT: "tcp://10.0.0.1:5000",
    MERIDIAN_PORT_5000_TCP_ADDR: "10.0.0.1",
  };

  const { out, err } = await type(["config", "print", file, "--format", "json"], { environment });

  expect(err).toBe("");
  expect(JSON.parse(out)).toMatchObject({ data: "/home/ops/registry", refuseDeletes: true, log: { level: "warn" } });
});

test("meridian serve creates no empty data directory when one with data lies beside its file", async () => {
  await mkdir(join(folder, "eu-data", "blobs"), { recursive: true });
  await writeFile(file, "data: ./eu-data\n");

  const { exitCode, err } = await type(["serve", "--config", file]);

  expect(exitCode).toBe(5);
  expect(err).toContain(`there is one beside the file, in ${join(folder, "eu-data")}`);
});
