/** A real node exports to registries that behave like those of other vendors. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { SyncJson } from "../../../shared/api/sync.ts";
import { formatSize } from "../../../shared/format.ts";
import { type } from "../../support/clients/cli-session.ts";
import { artifact, config, EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { PROFILES, type Profile, refusal } from "../../support/servers/vendor-profiles.ts";
import { VENDOR_AUTH, VendorRegistry } from "../../support/servers/vendor-registry.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const BASE = layer("base");

async function start(profile: Profile, auth = VENDOR_AUTH) {
  const cleanup = new AsyncDisposableStack();
  const folder = await temporaryFolder();
  cleanup.defer(folder.remove);
  const target = cleanup.use(await VendorRegistry.start(profile));
  const upstreamAuthFile = join(folder.path, "auth.json");
  await writeFile(upstreamAuthFile, JSON.stringify({ auths: { [target.host]: { auth } } }));
  const node = cleanup.use(await startConfiguredNode({ data: join(folder.path, "data"), upstreamAuthFile }));
  const meridian = async (line: string, input = "") =>
    await type([...line.split(" "), "--server", node.registry], { input });
  const policy = `exports: [{ match: "prod/**", to: "http://${target.host}/mirror" }]`;
  return {
    target,
    node,
    meridian,
    policy,
    push: async (repo: string, tag: string, seed: string) => {
      const pushed = image({ config: config(seed), layers: [BASE] });
      await node.client.pushManifest(repo, tag, pushed, [config(seed), BASE]);
      return pushed;
    },
    run: async () => {
      expect((await meridian("policy apply - --yes", policy)).exitCode).toBe(0);
      const { rules }: SyncJson = JSON.parse((await meridian("sync run --format json")).out);
      return rules[0];
    },
    [Symbol.asyncDispose]: async () => await cleanup.disposeAsync(),
  };
}

test.for(Object.entries(PROFILES))("%s gets an image and finds its referrers", async ([, profile]) => {
  await using world = await start(profile);
  const pushed = await world.push("prod/app", "v1", "1");
  await world.push("prod/web", "v1", "2");
  const referrers = ["a", "b"].map((name) => artifact(pushed, `application/vnd.example.${name}`));
  for (const one of referrers) await world.node.client.pushManifest("prod/app", one.digest, one, [EMPTY]);

  expect(await world.run()).toMatchObject({ state: "current", problems: [] });
  const { tags, manifests } = world.target.repositories.get("mirror/prod/app") ?? expect.unreachable();
  expect([tags.get("v1"), ...referrers.map(({ digest }) => manifests.has(digest))]).toEqual([
    pushed.digest,
    true,
    true,
  ]);
  expect(world.target.tagsOf("mirror/prod/web")).toEqual(["v1"]);
  const list = manifests.get(tags.get(pushed.digest.replace(":", "-")) ?? "")?.bytes.toString() ?? "";
  expect(referrers.filter(({ digest }) => list.includes(digest))).toEqual("noReferrers" in profile ? referrers : []);
});

test("a repository that must be created and an immutable tag, as at ECR, are named and hold up nothing", async () => {
  await using world = await start(PROFILES.Quay);
  const { target } = world;
  target.store("mirror/prod/app", "v1", await world.push("prod/app", "v1", "earlier"), [config("earlier"), BASE]);
  target.fault = ({ method, url: { pathname } }) => {
    if (pathname.startsWith("/v2/mirror/prod/new/")) return refusal(404, "NAME_UNKNOWN");
    return method === "PUT" && pathname.endsWith("/manifests/v1") ? refusal(400, "TAG_INVALID") : undefined;
  };
  await world.push("prod/new", "v2", "0");
  await world.push("prod/app", "v1", "1");
  await world.push("prod/app", "v2", "2");

  const { problems = [] } = (await world.run()) ?? {};
  expect(problems.map(({ repository, message }) => `${repository}: ${message}`).toSorted()).toEqual([
    `prod/app: the tag v1 cannot be moved: ${target.host} answered 400 TAG_INVALID: the tag may be immutable there`,
    `prod/new: ${target.host} answered 404 NAME_UNKNOWN: the repository does not exist there; create it`,
  ]);
  expect(target.tagsOf("mirror/prod/app")).toEqual(["v1", "v2"]);
  expect(target.received.filter(({ method }) => method === "PATCH" || method === "DELETE")).toEqual([]);
});

test("a tag whose image Harbor blocks moves to the fix, and the blocked image holds up nothing", async () => {
  await using world = await start(PROFILES.Harbor);
  const { target } = world;
  const vulnerable = await world.push("prod/app", "v1", "1");
  await world.push("prod/app", "latest", "1");
  const fixed = await world.push("prod/app", "latest", "2");
  target.store("mirror/prod/app", "latest", vulnerable, [config("1"), BASE]);
  target.withheld.add(vulnerable.digest);

  expect(await world.run()).toMatchObject({ state: "current" });
  const { tags } = target.repositories.get("mirror/prod/app") ?? expect.unreachable();
  expect(Object.fromEntries(tags)).toEqual({ latest: fixed.digest, v1: vulnerable.digest });
  expect(await world.run()).toMatchObject({ state: "current", problems: [{ reference: "v1", kind: "blocked" }] });
});

test("somebody else's tag is kept although Harbor blocks it, and the plan and the status name the conflict", async () => {
  await using world = await start(PROFILES.Harbor);
  const { target, meridian, policy } = world;
  const [theirs, blocked] = [image({}), image({ layers: [BASE] })];
  target.store("mirror/prod/app", "v1", await world.push("prod/app", "blocked", "earlier"));
  target.store("mirror/prod/app", "v1", theirs, [EMPTY]);
  target.store("mirror/prod/app", "blocked", blocked, [BASE]);
  target.withheld.add(blocked.digest);
  await world.push("prod/app", "v1", "1");
  await world.push("prod/app", "blocked", "2");
  const planOf = async (text: string) => (await meridian("policy plan -", text)).out;

  expect(await planOf(policy)).toMatch(
    /! exports rule 1 .* 0 of 3 images .*; 2 tags that somebody else has set there would be kept/,
  );
  expect(await planOf(policy.replace(" }", ", overwrite: true }"))).toMatch(
    /! .* 2 of 3 .*; 2 tags .* would be overwritten/,
  );
  expect(await world.run()).toMatchObject({ state: "failing", problems: [{ kind: "conflict" }, { kind: "conflict" }] });
  expect((await meridian("sync status")).out).toMatch(/! prod\/app:v1, since .*: conflict: the tag v1 names sha256:/);
  const { tags } = target.repositories.get("mirror/prod/app") ?? expect.unreachable();
  expect(Object.fromEntries(tags)).toEqual({ v1: theirs.digest, blocked: blocked.digest });
});

test("a refused login is named by its entry, and nothing that the target says is repeated", async () => {
  const auth = btoa("ci:wrong-secret");
  await using world = await start(PROFILES.Quay, auth);
  const { target } = world;
  target.fault = ({ headers: { authorization } }) =>
    authorization === undefined ? undefined : refusal(401, "UNAUTHORIZED", authorization);
  await world.push("prod/app", "v1", "1");

  expect((await world.run())?.problems).toEqual([
    {
      repository: "prod/app",
      kind: "denied",
      message: `the token service of ${target.host} answered 401 to the credentials from ${target.host}`,
      since: expect.any(String),
    },
  ]);
});

test("an upload that the target sends to another host goes there without the login", async () => {
  await using world = await start(PROFILES.Harbor);
  await using storage = await startScriptedServer(({ url, bytes }) => {
    world.target.repositories.get("mirror/prod/app")?.blobs.set(url.searchParams.get("digest") ?? "", bytes);
    return { status: 201 };
  });
  world.target.fault = ({ method }, serve) => {
    const answer = serve();
    const isStarted = method === "POST" && answer.status === 202;
    return isStarted ? { status: 202, headers: { location: `http://${storage.host}/upload` } } : answer;
  };
  await world.push("prod/app", "v1", "1");

  expect(await world.run()).toMatchObject({ state: "current" });
  expect(storage.received.map(({ headers }) => headers.authorization)).toEqual([undefined, undefined]);
});

test("`policy plan` shows what a rule would copy and what is held back, and writes nothing", async () => {
  await using world = await start(PROFILES.Harbor);
  const { target, meridian, policy } = world;
  target.store("mirror/prod/app", "v1", await world.push("prod/app", "v1", "1"));
  await world.push("prod/app", "v2", "2");
  await world.push("prod/scanned", "v1", "3");
  await world.push("prod/eu", "v1", "4");
  await world.push("test/app", "v1", "5");
  const others = [
    'security: [{ match: "prod/scanned", unscanned: block }]',
    'replication: [{ match: "prod/eu", regions: { eu: eager, "*": never } }]',
  ];

  const { out } = await meridian("policy plan -", [policy, ...others].join("\n"));
  expect(out).toContain(
    `exports rule 1 (prod/**) would copy 1 of 4 images to http://${target.host}/mirror, at most ${formatSize(BASE.bytes.length + config("2").bytes.length)}; a security rule holds back 1; a never rule holds back 1, unless you set overrideNever\n`,
  );
  expect(target.received.filter(({ method }) => method !== "GET" && method !== "HEAD")).toEqual([]);

  target.fault = () => ({ status: 502 });
  expect((await meridian("policy plan -", policy)).out).toMatch(/! exports rule 1 .* 4 of 4 images .* answered 502\n/);
  const refused = await meridian("policy plan -", 'exports: [{ match: "**", to: "https://ci:s3cr3t@other.test" }]');
  expect([refused.exitCode, refused.err.includes("upstreamAuthFile"), refused.err.includes("s3cr3t")]).toEqual([
    1,
    true,
    false,
  ]);
});
