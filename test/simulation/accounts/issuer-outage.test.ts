import { generateKeyPairSync, sign } from "node:crypto";
import { expect, test } from "vitest";
import { detach, unlessAborted } from "../../../nodes/cluster/runtime/deadline.ts";
import { OidcVerifier } from "../../../nodes/http/auth/oidc.ts";
import type { HttpFetch } from "../../../nodes/ports/http-fetch.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { AUTH, accountsOf } from "./secure-cluster.ts";

const RULE = { name: "pods", issuer: "https://issuer.test", audience: "registry", claims: { sub: "web" } };
const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;

function keyNamed(kid: string) {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const claims = { iss: RULE.issuer, aud: RULE.audience, sub: "web", exp: 2 ** 33 };
  const text = [{ alg: "EdDSA", kid }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"));
  const signature = sign(null, Buffer.from(text.join(".")), privateKey).toString("base64url");
  return { jwk: { ...publicKey.export({ format: "jwk" }), kid }, token: [...text, signature].join(".") };
}

const [first, second] = [keyNamed("first"), keyNamed("second")];

/** Only `eu-1` is configured with the rule, and `us-1` has seen no token. */
async function start() {
  const issuer = { keys: [first.jwk], discovery: 200, keySet: 200, hangs: false };
  const httpFetch: HttpFetch = async (url, { signal }) => {
    if (issuer.hangs) await unlessAborted(Promise.withResolvers().promise, signal);
    const [status, json] = url.endsWith("/keys")
      ? [issuer.keySet, { keys: issuer.keys }]
      : [issuer.discovery, { issuer: RULE.issuer, jwks_uri: `${RULE.issuer}/keys` }];
    return { status, headers: {}, body: new TextEncoder().encode(JSON.stringify(json)) };
  };
  const cluster = await SimCluster.start(["eu-1", "us-1"], { config: AUTH, ports: { httpFetch } });
  const [eu, us] = [cluster.at("eu-1"), cluster.at("us-1")];
  await eu.stop();
  await eu.start({ config: { auth: { ...AUTH.auth, oidc: [RULE] } }, ports: { httpFetch } });
  await cluster.world.runFor(10_000);
  return { issuer, us, world: cluster.world };
}

/** Returns the account, or why there is none. Verifies outside the simulated world, which cannot wait for WebCrypto. */
async function logIn(member: Member, { token }: { token: string }) {
  const { issuerKeys, directory } = accountsOf(member);
  const result = await new OidcVerifier(issuerKeys)
    .verify(token, directory.current.credentials, member.clock.wallMs())
    .catch((cause: unknown) => ({ reason: messageOf(cause) }));
  return "reason" in result ? result.reason : result.name;
}

function alertOf({ node }: Member) {
  const worker = node.operations.workers.status().find(({ name }) => name === "issuer-keys");
  return worker?.state === "failing" ? worker.lastError?.message : worker?.state;
}

test("a node that has seen no token accepts one during an outage, also after a crash, and says until when", async () => {
  const { issuer, us, world } = await start();

  Object.assign(issuer, { discovery: 503, keySet: 503 });
  expect(await logIn(us, first)).toBe("pods");
  await us.crash();
  await us.start();
  await world.runFor(10_000);

  expect(await logIn(us, first)).toBe("pods");
  expect(await logIn(us, second)).toBe("cannot get the keys of https://issuer.test: discovery answered 503");
  expect(alertOf(us)).toMatch(/discovery answered 503, so its last keys are used until \d{4}-/);
});

test("the keys last for a day of outage, which a restart does not prolong, and return with the issuer", async () => {
  const { issuer, us, world } = await start();
  issuer.discovery = 503;
  await us.stop();
  await world.runFor(10_000);

  us.clock.elapse(DAY_MS - 2 * MINUTE_MS);
  await us.start();
  await world.runFor(MINUTE_MS);
  expect(await logIn(us, first)).toBe("pods");
  await world.runFor(MINUTE_MS);
  expect(await logIn(us, first)).toContain("cannot get the keys");
  expect(alertOf(us)).toContain("so its tokens are refused");

  issuer.discovery = 200;
  await world.runFor(10_000);
  expect([await logIn(us, first), alertOf(us)]).toEqual(["pods", "idle"]);
});

test("logins do not wait for an issuer that is known to hang", async () => {
  const { issuer, us, world } = await start();
  issuer.hangs = true;
  await world.runFor(6 * MINUTE_MS);

  // No simulated time passes during a login, so one that waited for a timeout would never end.
  for (let seconds = 0; seconds < 20; seconds += 2) {
    expect(await logIn(us, first)).toBe("pods");
    await world.runFor(2_000);
  }
});

test("a new key works at once, and a withdrawn one stays withdrawn through an outage and a crash", async () => {
  const { issuer, us } = await start();

  issuer.keys = [second.jwk];
  expect(await logIn(us, second)).toBe("pods");
  expect(await logIn(us, first)).toBe('the issuer has no key "first" (rule pods)');
  Object.assign(issuer, { discovery: 503, keySet: 503 });
  await us.crash();
  await us.start();

  expect(await logIn(us, second)).toBe("pods");
  expect(await logIn(us, first)).toContain("cannot get the keys");
});

test.each([
  { end: "crash", afterMs: 3_000 },
  { end: "stop", afterMs: 0 },
] as const)(
  "a key that was withdrawn while the disk was full stays withdrawn after a $end, $afterMs ms after space is freed",
  async ({ end, afterMs }) => {
    const { issuer, us, world } = await start();
    us.kv.needSpace(() => false);

    issuer.keys = [second.jwk];
    expect(await logIn(us, second)).toBe("pods");
    expect(await logIn(us, first)).toBe('the issuer has no key "first" (rule pods)');
    Object.assign(issuer, { discovery: 503, keySet: 503 });
    await world.runFor(10_000);
    us.kv.needSpace(() => true);
    await world.runFor(afterMs);
    await us[end]();
    await us.start();

    expect(await logIn(us, first)).toContain("cannot get the keys");
    expect(await logIn(us, second)).toBe("pods");
  },
);

test("a login waits for new keys to be stored, but only for a second if the disk hangs", async () => {
  const { issuer, us, world } = await start();
  const disk = { stall: Promise.resolve() };
  await us.stop();
  const kv = us.kv.copy(async () => await disk.stall);
  await us.start({ ...us.settings, ports: { ...us.settings.ports, kv } });
  await world.runFor(10_000);

  disk.stall = Promise.withResolvers<undefined>().promise;
  issuer.keys = [second.jwk];
  const answers: unknown[] = [];
  const asking = accountsOf(us).issuerKeys.latest(RULE.issuer);
  detach(asking.then((keys) => answers.push(keys)));
  await world.runFor(900);
  expect(answers).toEqual([]);
  await world.runFor(200);

  expect(answers).toEqual([[second.jwk]]);
  expect(await logIn(us, second)).toBe("pods");
  expect(await logIn(us, first)).toBe('the issuer has no key "first" (rule pods)');
});

test.each([200, 503])("a withdrawn key ends within six minutes while discovery answers %i", async (discovery) => {
  const { issuer, us, world } = await start();

  Object.assign(issuer, { keys: [], discovery });
  await world.runFor(6 * MINUTE_MS);

  expect(await logIn(us, first)).toMatch(/has no key|cannot get the keys/);
});

test("a key that was withdrawn while the node was down is refused from its first login", async () => {
  const { issuer, us } = await start();
  await us.stop();

  issuer.keys = [second.jwk];
  await us.open();

  expect(await logIn(us, first)).toBe('the issuer has no key "first" (rule pods)');
});
