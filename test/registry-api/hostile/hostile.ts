/**
 * The machinery of the hostile tests: bytes that no honest client sends, and what must be true of every answer.
 *
 *   - it is a refusal (4xx), or the connection closes without one; success only where the case says why it is harmless
 *   - it comes, or the connection closes, within a bounded time
 *   - a refusal is an error document, and reveals nothing about the machine
 *   - it contains no byte of another repository
 *   - a connection that stays open is in step: the next request on it gets its own answer
 *   - a client that comes afterwards is served
 *
 * That no answer is a 500 is checked twice: here, and by the node, which fails its file for every internal error.
 */
import { expect } from "vitest";
import { field, RawConnection, type RawReply, requestHead } from "../../support/clients/raw-http.ts";
import type { RegistryClient } from "../../support/clients/registry-client.ts";
import { artifact, type Content, content, digestOf, EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { test as base } from "../registry.ts";

/** Generous: only what would hang for ever comes near it. */
const ANSWERED_WITHIN_MS = 20_000;
const NEXT_REQUEST = requestHead("GET", "/v2/", ["Connection: close"]);

/** Occurs in everything that the vault has, and in no request. */
const CANARY = "canary-5f1d7c0e9b";

/** Repository of somebody else on the same node. */
export const VAULT = "vault/private";
export const VAULT_BLOB: Content = content(`the blob of ${CANARY}`, "application/octet-stream");
export const VAULT_IMAGE: Content = image({ layers: [VAULT_BLOB], fields: { annotations: { owner: CANARY } } });
const VAULT_SIGNATURE = artifact(VAULT_IMAGE, `application/vnd.${CANARY}`);

export const test = base.extend("vault", { scope: "file", auto: true }, async ({ node }) => {
  const { client } = node;
  await client.pushManifest(VAULT, `tag-${CANARY}`, VAULT_IMAGE, [EMPTY, VAULT_BLOB]);
  await client.pushManifest(VAULT, VAULT_SIGNATURE.digest, VAULT_SIGNATURE);
  return VAULT;
});

type Bytes = string | Uint8Array;

export type HostileCase = {
  readonly title: string;
  /** Text is sent as Latin-1: one character is one byte. */
  readonly request: Bytes | ((client: RegistryClient) => Promise<Bytes>);
  /** Whether the client ends its side of the connection after the last byte. */
  readonly isCut: boolean;
  /** The statuses of the answers, in order; `undefined` stands for one refusal of whatever kind, or none at all. */
  readonly statuses: readonly number[] | undefined;
  /** Why the request need not be refused. */
  readonly because?: string;
};

type Request = HostileCase["request"];

/** Expects a single 4xx, or that the connection closes without an answer. */
export function refused(title: string, request: Request): HostileCase {
  return { title, request, isCut: false, statuses: undefined };
}

/** Expects exactly these statuses, none of which is a success. */
export function refusedBy(statuses: readonly number[], title: string, request: Request): HostileCase {
  return { title, request, isCut: false, statuses };
}

/** Stops in the middle. Expects a 4xx or no answer, and that the connection closes. */
export function cut(title: string, request: Request): HostileCase {
  return { title, request, isCut: true, statuses: undefined };
}

/** Expects these statuses, because the specification or HTTP demands them. */
export function harmless(statuses: readonly number[], because: string, title: string, request: Request): HostileCase {
  return { title, request, isCut: false, statuses, because };
}

/** Defines a test for each case. */
export function holdAgainst(cases: readonly HostileCase[]): void {
  test.for(cases)("$title", async (hostile, { node }) => {
    const { request } = hostile;
    const bytes = typeof request === "function" ? await request(node.client) : request;
    const { answers, next, isHung } = await exchange(node.port, hostile, bytes);

    expect(isHung).toBe(false);
    const statuses = answers.map(({ status }) => status);
    if (hostile.statuses === undefined) {
      expect(statuses.filter((status) => status < 400 || status > 499)).toEqual([]);
    } else {
      expect(statuses).toEqual(hostile.statuses);
    }
    for (const answer of answers) {
      expect(shown(answer)).not.toContain(CANARY);
      if (answer.status >= 400 && answer.body.length > 0) expectErrorDocument(answer);
    }
    if (next !== undefined) expect(next.status).toBe(200);

    using fresh = await RawConnection.open(node.port);
    await fresh.write(NEXT_REQUEST);
    expect((await fresh.reply()).status).toBe(200);
  });
}

/** Defines a test that only these repositories exist after the cases of a file: refused requests leave nothing. */
export function holdThatOnlyTheseAreThere(...repositories: readonly string[]): void {
  test("leave nothing behind but what was accepted", async ({ client }) => {
    const reply = await client.get("/v2/_catalog?n=1000");

    expect(JSON.parse(reply.body.toString())).toEqual({ repositories: [...repositories, VAULT].toSorted() });
    expect(digestOf((await client.getManifest(VAULT, VAULT_IMAGE.digest)).body)).toBe(VAULT_IMAGE.digest);
  });
}

type Exchange = {
  readonly answers: readonly RawReply[];
  /** Answer to an ordinary request that followed on the same connection, if that stayed open. */
  readonly next: RawReply | undefined;
  readonly isHung: boolean;
};

async function exchange(port: number, { isCut, statuses }: HostileCase, request: Bytes): Promise<Exchange> {
  const bytes = typeof request === "string" ? Buffer.from(request, "latin1") : Buffer.from(request);
  const method = bytes.subarray(0, 5).toString("latin1") === "HEAD " ? "HEAD" : "GET";
  const answersDue = isCut ? Number.POSITIVE_INFINITY : (statuses?.length ?? 1);
  using connection = await RawConnection.open(port);
  let isHung = false;
  const timer = setTimeout(() => {
    isHung = true;
    connection.destroy();
  }, ANSWERED_WITHIN_MS);

  try {
    const written = connection.write(bytes);
    if (isCut) connection.end();
    const answers: RawReply[] = [];
    while (answers.length < answersDue && !(await connection.isAtEnd())) {
      const reply = await connection.reply(method);
      if (reply.status >= 200) answers.push(reply);
    }
    await written;
    return { answers, next: await nextOn(connection, answers), isHung };
  } finally {
    clearTimeout(timer);
  }
}

/** Checks that the connection is in step, or has ended. */
async function nextOn(connection: RawConnection, answers: readonly RawReply[]): Promise<RawReply | undefined> {
  const last = answers.at(-1);
  if (last !== undefined && field(last, "connection") !== "close") {
    await connection.write(NEXT_REQUEST);
    const next = await connection.reply();
    expect(await connection.isAtEnd()).toBe(true);
    return next;
  }
  expect((await connection.rest()).toString("latin1")).toBe("");
  return undefined;
}

function shown({ fields, body }: RawReply): string {
  return `${fields.map(([name, value]) => `${name}: ${value}`).join("\n")}\n\n${body.toString("latin1")}`;
}

function expectErrorDocument(answer: RawReply): void {
  expect(field(answer, "content-type")).toBe("application/json");
  expect(JSON.parse(answer.body.toString())).toMatchObject({
    errors: expect.arrayContaining([expect.objectContaining({ code: expect.stringMatching(/^[A-Z_]+$/) })]),
  });
  expect(answer.body.toString()).not.toMatch(/\bat [\w.]+ \(|node:internal|\.ts:\d|\/tmp\//);
}
