/** Servers with TLS and accounts. Every request carries a bearer token, as those of real clients do. */
import { sign, X509Certificate } from "node:crypto";
import { join } from "node:path";
import process from "node:process";

import { basicAuthorization } from "../../../nodes/platform/registry-client/http/message.ts";
import { requestWith, TestAuthority } from "../../support/fixtures/certificates.ts";
import { createAdmin } from "./admin.ts";
import { type BenchServer, DOCKER_REGISTRY, OWN, peersOf, RELEASED, type ServerPool } from "./contestants.ts";
import { type TlsVariant, tlsVariants } from "./tls-variants.ts";

const REPOSITORY = "bench/img";
const SERVICE = "bench";
const GROUPS = 50;

/** For the cost of a token: our node with accounts and without, both on plain HTTP. */
export async function startTokenPair(pool: ServerPool): Promise<readonly BenchServer[]> {
  return [await startWithAccounts(pool, { name: OWN }), await pool.startNode("meridian-open")];
}

/** For the cost of groups: a robot whose right comes through the last of its groups, and one that has its own grant. */
export async function startGroupsPair(pool: ServerPool): Promise<readonly BenchServer[]> {
  return [await startWithRobot(pool, OWN, GROUPS), await startWithRobot(pool, "meridian-no-groups", 0)];
}

/** For the cost of a gate, which the first gets once it has its image. */
export async function startGatePair(pool: ServerPool): Promise<readonly BenchServer[]> {
  return [await pool.startNode(OWN), await pool.startNode("meridian-open")];
}

/** For the cost of counting traffic: a probe's reads differ from any others only in not being counted. */
export async function startCountingPair(pool: ServerPool): Promise<readonly BenchServer[]> {
  return await Array.fromAsync(
    Object.entries({ [OWN]: "bench", "meridian-uncounted": "probe" }),
    async ([name, purpose]) => {
      const node = await pool.startNode(name);
      return { ...node, address: { ...node.address, purpose } };
    },
  );
}

/** Both get the same gate, and the first also 500 bans. */
export async function startReleasePair(pool: ServerPool): Promise<readonly BenchServer[]> {
  return [await pool.startNode(OWN), await pool.startNode(RELEASED)];
}

/** For the cost of a keyless rule. The second gets a rule with a key. */
export async function startKeylessPair(pool: ServerPool): Promise<readonly BenchServer[]> {
  return [await pool.startNode(OWN), await pool.startNode("meridian-key")];
}

/** docker-registry also runs without accounts, which no way of checking them could beat. */
export async function startTlsContestants(pool: ServerPool): Promise<readonly BenchServer[]> {
  const authority = await TestAuthority.create(pool.folder);
  const { certFile, keyFile, caFile } = (await authority.configure(DOCKER_REGISTRY)).peers.tls;
  const tls = { certificate: certFile, key: keyFile };
  const auth = { token: { realm: "unused", service: SERVICE, issuer: SERVICE, rootcertbundle: caFile } };
  const docker = await pool.startDockerRegistry(DOCKER_REGISTRY, undefined, undefined, { tls, auth });
  // The first variant is the one that is judged.
  const [first, ...others] = tlsVariants();
  const variants = [{ ...first, name: OWN }, ...others];
  return [
    ...(await Array.fromAsync(variants, async (variant) => await startWithAccounts(pool, variant, authority))),
    withToken(docker, await dockerToken(authority)),
    await pool.startDockerRegistry("docker-registry-open", undefined, undefined, { tls }),
    ...(await peersOf(process.env["TLS_PEERS"] ?? "")),
  ];
}

async function startWithAccounts(
  pool: ServerPool,
  { name, threads }: TlsVariant,
  authority?: TestAuthority,
): Promise<BenchServer> {
  const admin = await createAdmin(join(pool.folder, `${name}-password`));
  const files = await authority?.configure(name);
  const secure = files === undefined ? {} : { ...files, tls: { ...files.tls, threads } };
  const node = await pool.startNode(name, [], { ...secure, auth: { adminPasswordFile: admin.passwordFile } });

  const origin = `${authority === undefined ? "http" : "https"}://${node.address.host}:${node.address.port}`;
  const headers = { authorization: admin.authorization };
  const reply = await requestWith(
    { ca: authority?.ca ?? "" },
    `${origin}/token?scope=repository:${REPOSITORY}:pull,push`,
    { headers },
  );
  if (reply.statusCode !== 200) throw new Error(`no token: ${reply.body.toString()}`);
  const { token }: { readonly token: string } = JSON.parse(reply.body.toString());
  return withToken(node, token);
}

async function startWithRobot(pool: ServerPool, name: string, groups: number): Promise<BenchServer> {
  const admin = await createAdmin(join(pool.folder, `${name}-password`));
  const node = await pool.startNode(name, [], { auth: { adminPasswordFile: admin.passwordFile } });
  const call = async (path: string, authorization: string, json?: object): Promise<{ readonly token: string }> => {
    const sent = json === undefined ? {} : { method: "POST", body: JSON.stringify(json) };
    const reply = await fetch(`http://${node.address.host}:${node.address.port}${path}`, {
      ...sent,
      headers: { authorization },
    });
    const text = await reply.text();
    if (!reply.ok) throw new Error(`${path}: ${text}`);
    const answer: { readonly token: string } = JSON.parse(text);
    return answer;
  };
  const post = async (path: string, json: object) => await call(`/api/v1/${path}`, admin.authorization, json);

  const robot = basicAuthorization("reader", (await post("robots", { name: "reader" })).token);
  let who = "reader";
  for (let number = 0; number < groups; number += 1) {
    const group = `team-${String(number).padStart(3, "0")}`;
    who = `group:${group}`;
    await post("groups/add", { group, members: ["reader"] });
    await post("access/grant", { who, rights: ["pull", "push"], match: `${group}/**` });
  }
  await post("access/grant", { who, rights: ["pull", "push"], match: "bench/**" });
  return withToken(node, (await call(`/token?scope=repository:${REPOSITORY}:pull,push`, robot)).token);
}

/** What a token server would issue for docker-registry. */
async function dockerToken(authority: TestAuthority): Promise<string> {
  const { cert, key } = await authority.issue("tokens");
  const header = { typ: "JWT", alg: "ES256", x5c: [new X509Certificate(cert).raw.toString("base64")] };
  const access = [{ type: "repository", name: REPOSITORY, actions: ["pull", "push"] }];
  const claims = { iss: SERVICE, aud: SERVICE, sub: "admin", exp: Math.floor(Date.now() / 1000) + 3600, access };
  const signed = [header, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${sign("sha256", Buffer.from(signed), { key, dsaEncoding: "ieee-p1363" }).toString("base64url")}`;
}

function withToken(server: BenchServer, token: string): BenchServer {
  return { ...server, address: { ...server.address, authorization: `Bearer ${token}` } };
}
