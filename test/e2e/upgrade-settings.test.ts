/** The steps of docs/upgrading.md that move the nodes' OIDC rules, sign-on and webhooks, from the last release on. */
import { readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

import { CLIENT_SECRET } from "../integration/accounts/sso-provider.ts";
import { run } from "../support/deploy/programs.ts";
import { LAST_RELEASE, unpackRelease } from "../support/deploy/release.ts";
import { needs } from "../support/runner/requirements.ts";
import { configFileOf, type NodeConfig, newNode, PATIENCE_MS, writeConfig } from "./cluster-setup.ts";
import { CURRENT, newSite } from "./node-processes.ts";
import { loginStatuses, SIGNING_KEY, startOutsideServices } from "./outside-services.ts";

const POLL = { timeout: PATIENCE_MS, interval: 250 };
const OPTIONS = { ...needs("history"), timeout: 600_000 };

test("a cluster is upgraded and migrated under load, and loses no login or event", OPTIONS, async () => {
  const { root, start, stop } = await newSite({ health: "healthz/region" });
  const outside = await startOutsideServices(root);
  const { issuer, provider, adminPasswordFile, meridian, signOn } = outside;
  const nodes = [await newNode(root, "eu"), await newNode(root, "us"), await newNode(root, "ap")] as const;
  const hosts = nodes.map(({ listen }) => listen.registry);
  const eu = nodes[0].listen.registry;
  const admin = async (line: string, input = "") => await meridian("admin", eu, line, input);
  provider.register(...hosts.map((host) => `http://${host}`));

  const [clientSecretFile, secretFile, jwksFile] = [join(root, "client"), join(root, "key"), join(root, "jwks")];
  await writeFile(clientSecretFile, `${CLIENT_SECRET}\n`);
  await writeFile(secretFile, `${SIGNING_KEY}\n`);
  await writeFile(jwksFile, await (await fetch(`${issuer.url}/jwks`)).text());
  const { issuer: url, clientId } = provider.config;
  const oidc = [outside.ruleFor("ci"), { ...outside.ruleFor("pods"), jwksFile }];
  const auth = {
    adminPasswordFile,
    oidc,
    sso: { issuer: url, clientId, clientSecretFile, require: { groups: "staff" } },
  };
  const released = await unpackRelease(LAST_RELEASE.commit, join(root, "release"));
  for (const node of nodes) {
    const seeds = node === nodes[0] ? [] : [nodes[0].listen.peer];
    await writeConfig(node, {
      insecure: true,
      join: seeds,
      auth,
      webhooks: [{ url: outside.receiverUrl, secretFile }],
    });
    await start(node, released);
  }
  for (const who of ["ci", "pods"]) await admin(`access grant ${who} pull,push ci/**`);
  await admin("verify --timeout 1m");

  /** As behind a balancer: a node gets no job while it restarts. */
  const serving = new Set<NodeConfig>(nodes);
  const [pushed, failures]: [string[], string[]] = [[], []];
  let running: Promise<unknown> = Promise.resolve();
  const done = new AbortController();
  async function runJob({ listen: { registry } }: NodeConfig, number: number): Promise<void> {
    const ref = number % 2 === 0 ? "ci" : "pods";
    await meridian("job", registry, "login -u job --password-stdin", await issuer.token({ ref }));
    await meridian("job", registry, `push sample:hello HOST/ci/app:v${number}`);
    pushed.push(`ci/app:v${number}`);
    // A client may begin only so many sign-ons in a row.
    if (number % 7 === 0) await signOn("bob", registry);
  }
  const load = (async () => {
    for (let number = 0; !done.signal.aborted; number += 1) {
      const node = [...serving][number % serving.size] ?? nodes[0];
      running = runJob(node, number).catch((error: unknown) => failures.push(String(error)));
      await running;
    }
  })();
  async function awaitJobs(): Promise<void> {
    const before = pushed.length + failures.length;
    await expect.poll(() => pushed.length + failures.length, POLL).toBeGreaterThan(before + 2 * nodes.length);
    expect(failures).toEqual([]);
  }
  async function restart(node: NodeConfig): Promise<void> {
    serving.delete(node);
    await running;
    await stop(node);
    await start(node, CURRENT);
    serving.add(node);
    await awaitJobs();
  }
  const migrated = async (part: string) =>
    (await run(CURRENT, ["config", "migrate", ...nodes.map(configFileOf), "--only", part])).stdout;
  const [access, policy] = [`name: platform\n${await migrated("access")}`, await migrated("policy")];

  try {
    await awaitJobs();
    await restart(nodes[0]);
    await restart(nodes[1]);
    await expect(admin("access apply - --yes", access)).rejects.toThrow("ap-1");
    await expect(admin("policy apply - --yes", policy)).rejects.toThrow("ap-1");
    await restart(nodes[2]);
    await expect.poll(async () => await admin("audit --action key"), POLL).toContain("every member is upgraded");
    expect(await admin("status")).toContain("config migrate");
    const alice = `Bearer ${await signOn("alice", eu)}`;
    for (const ref of ["ci", "pods"]) {
      await meridian(ref, eu, "login -u job --password-stdin", await issuer.token({ ref }));
    }

    // Every node has a backlog at the switch.
    outside.outage.isOn = true;
    await awaitJobs();
    const login = { MERIDIAN_SERVER: eu, MERIDIAN_USERNAME: "admin", MERIDIAN_PASSWORD_FILE: adminPasswordFile };
    const env = { ...login, PATH: `${dirname(CURRENT)}:${process.env["PATH"]}`, DOCKER_CONFIG: root };
    await run("sh", ["-ec", await migrated("secrets")], { env });
    await admin("access apply - --yes", access);
    await admin("policy apply - --yes", policy);
    await awaitJobs();
    outside.outage.isOn = false;

    for (const node of nodes) {
      const { webhooks: _, ...config }: Record<string, unknown> = JSON.parse(
        await readFile(configFileOf(node), "utf8"),
      );
      await writeFile(configFileOf(node), JSON.stringify({ ...config, auth: { adminPasswordFile } }));
      await restart(node);
    }
    expect(await loginStatuses(hosts, alice)).toEqual([200, 200, 200]);
    for (const who of ["ci", "pods"]) await meridian(who, eu, `push sample:hello HOST/ci/${who}:v1`);
  } finally {
    done.abort();
    await load;
  }

  expect(failures).toEqual([]);
  await expect.poll(() => pushed.filter((image) => !outside.announced.has(image)), POLL).toEqual([]);
  await expect.poll(async () => await admin("status"), POLL).not.toMatch(/auth\.oidc|auth\.sso|webhook/);
});
