import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readdir, readFile } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { connect } from "node:tls";
import { expect, test } from "vitest";
import { createCsr, createKey, hostsOf } from "../../../nodes/platform/tls/ca.ts";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import {
  caFingerprintOf,
  formatToken,
  JOIN_SERVER_NAME,
  parseToken,
} from "../../../shared/cluster/invitation-token.ts";
import { parseHostPort } from "../../../shared/host-port.ts";
import { eventually } from "../../support/eventually.ts";
import { reservedPort } from "../../support/reserved-port.ts";
import { shiftClock } from "../../support/shifted-clock.ts";
import {
  certificateAlertsAt,
  enroll,
  HOST,
  invite,
  type Machine,
  post,
  reaches,
  redeem,
  startFounder,
} from "./enrolled-cluster.ts";

async function redemptionsAt(at: Machine): Promise<number> {
  return (await at.cli("audit")).out.match(/member\.redeem/g)?.length ?? 0;
}

test("a token survives a restart, works for one key, and is neither stored nor logged", async () => {
  const eu = await startFounder();
  const token = await invite(eu, "us-1");
  const entries = (await readdir(eu.data, { recursive: true, withFileTypes: true })).filter(({ parentPath }) =>
    parentPath.endsWith("journal"),
  );
  const stored = Buffer.concat(
    await Promise.all(entries.map(async ({ parentPath, name }) => await readFile(join(parentPath, name)))),
  );
  await eu.stop();
  await eu.start();

  const first = await redeem(eu, token);

  expect(hostsOf(first.cert)).toEqual(["us-1", HOST, "registry.test"]);
  expect(first).toMatchObject({
    ca: eu.files.ca,
    cluster: "meridian",
    shared: "https://registry.test",
    join: [eu.peer],
  });
  expect(first.caKey).toBeUndefined();
  await expect(redeem(eu, token)).rejects.toThrow(/403.*already used/);
  const retried = new X509Certificate((await redeem(eu, token, first.key)).cert);
  expect(retried.publicKey.equals(new X509Certificate(first.cert).publicKey)).toBe(true);
  expect(await redemptionsAt(eu)).toBe(1);
  const texts = [hashSecret(token), token, parseToken(token).secret];
  expect(texts.map((text) => stored.includes(text) || eu.logged.join().includes(text))).toEqual([true, false, false]);
});

test("bad tokens and requests are refused with their reasons, counted, and use nothing up", async () => {
  const [eu, other] = [await startFounder(), await startFounder()];
  const [expired, token, key] = [await invite(eu, "us-1 --expires 1ms"), await invite(eu, "us-1"), createKey()];
  const misdated = await (async () => {
    using _ = shiftClock(2 * 3_600_000);
    return await invite(eu, "us-1");
  })();
  const csr = await createCsr(key, "us-1");
  const unsigned = Buffer.from(csr.replaceAll(/-----.*-----/g, ""), "base64");
  unsigned.write("us-2", unsigned.indexOf("us-1"));
  const peerPort = await reservedPort();

  for (const [change, reason] of [
    [{ token: expired }, "the token expired at"],
    [{ token: misdated }, "was set back since it issued the token"],
    [{ token: token.slice(0, -5) }, "truncated"],
    [{ token: "hello" }, "not an invitation token"],
    [{ token: await invite(other, "us-1") }, "does not know the token"],
    [{ token: formatToken({ ...parseToken(token), host: "localhost" }) }, "does not know the token"],
    [{ csr: await createCsr(key, "us-1", ["more.test"]) }, "only for the names us-1, 127.0.0.1, registry.test"],
    [{ csr: await createCsr(key, "eu-1") }, "only for the names"],
    [{ csr: unsigned.toString("base64") }, "its signature is wrong"],
    [{ csr: "" }, "signing request is invalid"],
  ] as const) {
    await expect(post(eu, "redeem", { token, csr, ...change })).rejects.toThrow(new RegExp(`^403.*${reason}`));
    await post(eu, "check", { token, peerPort, nonce: "n".repeat(16) });
  }

  expect(await redemptionsAt(eu)).toBe(0);
  await eventually(async () => (await eu.cli("audit")).out.includes("as (invitation)"));
  await redeem(eu, token);
});

test("a token is withdrawn with its author's account, and by rotate-key", async () => {
  const eu = await startFounder();
  const secret = (await eu.cli("robot add ops")).out.trim();
  await eu.cli("access grant ops admin **");
  const { body } = await eu.request("/api/v1/invitations", {
    method: "POST",
    headers: { authorization: `Basic ${btoa(`ops:${secret}`)}` },
    body: JSON.stringify({ node: "us-1", region: "us", host: HOST }),
  });
  const { token }: { token: string } = JSON.parse(body.toString());
  const other = await invite(eu, "ap-1");
  await post(eu, "check", { token, peerPort: await reservedPort(), nonce: "n".repeat(16) });

  await eu.cli("robot rm ops");
  await expect.soft(redeem(eu, token)).rejects.toThrow("no longer an administrator");
  await eu.cli("access rotate-key");
  await expect(redeem(eu, other)).rejects.toThrow("rotate-key");
});

test("a flood of bad tokens is throttled", async () => {
  const eu = await startFounder();
  const attempt = async () => await post(eu, "redeem", { token: "", csr: "" }).catch(String);

  expect(await Promise.all(Array.from({ length: 30 }, attempt))).toContainEqual(expect.stringContaining("429"));
});

test("of two joiners at once, with one token or two for one name, one succeeds", async () => {
  const eu = await startFounder();
  const race = async (...tokens: readonly string[]): Promise<readonly string[]> => {
    const results = await Promise.allSettled(tokens.map(async (token) => await redeem(eu, token)));
    return results.flatMap((result) => (result.status === "rejected" ? String(result.reason) : []));
  };
  const token = await invite(eu, "us-1");

  expect(await race(token, token)).toEqual([expect.stringContaining("already used")]);
  for (const words of ["ap-1", "ap-1 --replace --keep-key"]) {
    expect(await race(await invite(eu, words), await invite(eu, words))).toEqual([
      expect.stringContaining("another machine has joined as ap-1"),
    ]);
  }
  expect(await race(await invite(eu, "ap-1 --replace"), await invite(eu, "ap-1 --replace"))).toEqual([
    expect.stringContaining("withdrawn by an eviction, a replacement"),
  ]);
});

test.each([0, 2])(
  "a joiner can verify the issuer by the token, and learns whether it can be dialled (%i TLS threads)",
  async (threads) => {
    const eu = await startFounder(undefined, { threads });
    const [token, peerPort, nonce] = [await invite(eu, "us-1"), await reservedPort(), "0123456789abcdef"];
    const socket = connect({ ...parseHostPort(eu.registry), servername: JOIN_SERVER_NAME, rejectUnauthorized: false });
    await once(socket, "secureConnect");
    const { issuerCertificate } = socket.getPeerCertificate(true);
    socket.destroy();

    expect(caFingerprintOf(issuerCertificate.raw)).toBe(parseToken(token).caFingerprint);
    expect(await post(eu, "check", { token, peerPort, nonce })).toContain("ECONNREFUSED");
    await using listener = createServer((connection) => connection.end(nonce));
    await once(listener.listen(peerPort, HOST), "listening");
    expect(await post(eu, "check", { token, peerPort, nonce })).not.toContain("dialProblem");
    expect(await post(eu, "check", { token, peerPort, nonce: "x".repeat(16) })).toContain("another program");
  },
);

test("invite refuses a member's name without --replace, and bad input", async () => {
  const eu = await startFounder();

  for (const [words, reason] of [
    ["invite eu-1 --region eu --host a.test", "add --replace"],
    ["invite eu-1 --region eu --host a.test --replace", "no other member has the CA's key"],
    ["invite us-1 --region us --host a.test --replace", "no member us-1 to replace"],
    ["invite US --region us --host a.test", "node or region is invalid"],
    ["invite us-1 --region us --host a.test:443", "host is invalid"],
    ["invite us-1 --region us --host *.test", "host is invalid"],
    ["invite us-1 --region us --host a.test --expires 8d", "at most 7d"],
    ["invite us-1 --region us --host a.test --dry-run", "--dry-run works only"],
    ["invite us-1 --region us", "--region and --host"],
    ["leave us-1 --keep-key", "only with evict or invite --replace"],
    ["evict us-1 --replace", "only with invite"],
  ] as const) {
    expect(await eu.cli(`members ${words}`)).toMatchObject({ out: "", err: expect.stringContaining(reason) });
  }

  expect((await eu.cli("audit")).out).not.toContain("member.invite");
});

test("any node invites through one with the CA's key, and status says when none is left", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1");

  const token = await invite(us, "ap-1 --with-ca-key");

  expect((await redeem(eu, token)).caKey).toBe(eu.files.caKey);
  await expect(redeem(us, token)).rejects.toThrow("only eu-1 redeems");
  expect(await certificateAlertsAt(us)).toBe("");
  expect((await us.cli("members evict eu-1")).err).toContain("replace the CA");
  expect(await certificateAlertsAt(us)).toContain("no member has the CA's key");
  expect((await us.cli("members invite ap-2 --region ap --host a.test")).err).toContain("no member has the CA's key");
});

test("a member with invite: false redeems no earlier token, and leaves invitations to another with the CA's key", async () => {
  const eu = await startFounder();
  const us = await enroll(eu, "us-1 --with-ca-key");
  const earlier = await invite(eu, "ap-1 --with-ca-key");

  await eu.stop();
  await eu.start({ invite: false });
  await eventually(async () => (await reaches(eu, us)) && (await reaches(us, eu)));

  await expect(redeem(eu, earlier)).rejects.toThrow("eu-1 no longer issues invitations");
  expect(parseToken(await invite(eu, "ap-2")).issuer).toBe("us-1");
});
