/** A request that is refused as malformed changes nothing, whether or not its route has a use for a body. */
import { once } from "node:events";
import { connect } from "node:net";
import { afterAll, describe, expect, test } from "vitest";
import { ROUTES } from "../../../nodes/http/routes.ts";
import { RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { eventually } from "../../support/eventually.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { startTestCluster, startTestNode, type TestNode } from "../../support/test-node.ts";

const cluster = await startTestCluster("no-effect");
afterAll(async () => await cluster[Symbol.asyncDispose]());
const { eu: node, us: other } = cluster;
const { client } = node;
const [CONFIG, LOOSE] = [config("app"), layer("loose")];
const APP = image({ config: CONFIG, layers: [] });
const CHUNKED = "Transfer-Encoding: chunked";

type Scene = { readonly repo: string; readonly upload: string };
type Case = readonly [title: string, method: string, target: (scene: Scene) => string, via?: TestNode];

const CASES: readonly Case[] = [
  ["a tag", "DELETE", ({ repo }) => `/v2/${repo}/manifests/v1`],
  ["a manifest", "DELETE", ({ repo }) => `/v2/${repo}/manifests/${APP.digest}`],
  ["a blob", "DELETE", ({ repo }) => `/v2/${repo}/blobs/${LOOSE.digest}`],
  ["an upload", "DELETE", ({ upload }) => upload],
  ["an upload on another node", "DELETE", ({ upload }) => upload, other],
  ["a repository", "DELETE", ({ repo }) => `/api/v1/repositories/${repo}/images`],
  ["a mount", "POST", ({ repo }) => `/v2/${repo}/other/blobs/uploads/?mount=${LOOSE.digest}&from=${repo}`],
];

let scenes = 0;
async function prepare(): Promise<Scene> {
  scenes += 1;
  const repo = `app${scenes}`;
  await client.pushManifest(repo, "v1", APP, [CONFIG, LOOSE]);
  const upload = await client.startUpload(repo);
  await eventually(async () => (await other.client.get(upload)).status === 204);
  return { repo, upload };
}

async function stateOf({ repo, upload }: Scene): Promise<readonly number[]> {
  // Queues behind any write that the refused request has begun.
  await client.pushManifest(`${repo}/later`, "v1", APP, [CONFIG]);
  const paths = [`${repo}/manifests/v1`, `${repo}/blobs/${LOOSE.digest}`, `${repo}/other/blobs/${LOOSE.digest}`];
  const replies = await Promise.all(
    [...paths.map((path) => `/v2/${path}`), upload].map(async (one) => await client.get(one)),
  );
  return replies.map(({ status }) => status);
}
const UNCHANGED = [200, 200, 404, 204];

describe.for(CASES)("%s: %s", ([, method, target, via = node]) => {
  test.each([
    ["malformed chunks", CHUNKED, "2\r\n{}\r\nZZ\r\n"],
    ["a body that ends early", "Content-Length: 9", "{}"],
  ])("with %s is refused, and changes nothing", async (_, framing, body) => {
    const scene = await prepare();
    using connection = await RawConnection.open(via.port);

    await connection.write(requestHead(method, target(scene), [framing]) + body);
    connection.end();

    expect([(await connection.reply()).status, await stateOf(scene)]).toEqual([400, UNCHANGED]);
  });

  test.each([
    ["chunks", CHUNKED, "2\r\n{}\r\n0\r\n\r\n"],
    ["a length", "Content-Length: 2", "{}"],
  ])("waits for a body with %s, which it ignores", async (_, framing, body) => {
    const scene = await prepare();
    using connection = await RawConnection.open(via.port);

    await connection.write(requestHead(method, target(scene), [framing, "Expect: 100-continue"]));
    expect([(await connection.reply()).status, await stateOf(scene)]).toEqual([100, UNCHANGED]);
    await connection.write(body);

    expect((await connection.reply()).status).toBeOneOf([200, 201, 202, 204]);
    expect(await stateOf(scene)).not.toEqual(UNCHANGED);
  });
});

test("a forwarded chunk of an upload that turns out malformed is not kept", async () => {
  const { upload } = await prepare();
  using connection = await RawConnection.open(other.port);

  await connection.write(`${requestHead("PATCH", upload, [CHUNKED])}10000\r\n${"x".repeat(0x10000)}\r\nZZ\r\n`);
  const { status } = await connection.reply();
  connection.destroy();

  expect([status, (await client.sendChunk(upload, 0, Buffer.from("ab"))).headers["range"]]).toEqual([400, "0-1"]);
});

test("a request whose head is completed after it was refused as too slow changes nothing", async () => {
  await using impatient = await startTestNode("eu", { headersTimeoutMs: 200 });
  await impatient.client.pushManifest("app", "v1", APP, [CONFIG]);
  const socket = connect({ host: "127.0.0.1", port: impatient.port, allowHalfOpen: true });

  socket.write(requestHead("DELETE", "/v2/app/manifests/v1").slice(0, -2));
  const [answer] = await once(socket, "data");
  socket.end("\r\n");
  await once(socket, "close");
  await impatient.client.pushManifest("app", "later", APP);

  const { status } = await impatient.client.get("/v2/app/manifests/v1");
  expect([String(answer).slice(0, 12), status]).toEqual(["HTTP/1.1 408", 200]);
});

test("only the routes that store a body or issue a token begin before it has ended", () => {
  expect(
    ROUTES.filter(({ readsBody }) => readsBody)
      .map(({ method, path }) => `${method} ${path}`)
      .toSorted(),
  ).toEqual([
    "PATCH /v2/<name>/blobs/uploads/<id>",
    "POST /token",
    "POST /v2/<name>/blobs/uploads/",
    "PUT /v2/<name>/blobs/uploads/<id>",
    "PUT /v2/<name>/manifests/<reference>",
  ]);
});
