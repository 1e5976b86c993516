import { afterAll, expect, test } from "vitest";
import { OCI_IMAGE_CONFIG } from "../../../shared/oci/media-types.ts";
import { type Typed, type TypedIn, type } from "../../support/clients/cli-session.ts";
import { content, image } from "../../support/fixtures/oci-fixtures.ts";
import { startTestNode } from "../../support/test-node.ts";

const node = await startTestNode();
afterAll(async () => await node[Symbol.asyncDispose]());
const { client } = node;
const host = `${client.host}:${client.port}`;
const config = content(Buffer.from('{"password":"leaked"}'), OCI_IMAGE_CONFIG);
const leak = image({ config, layers: [] });
const name = `app@${leak.digest}`;

async function purge(words: readonly string[], options?: TypedIn): Promise<Typed> {
  return await type(["gc", "purge", ...words, "--server", host], options);
}

test("gc purge asks first, and succeeds only once the image is no longer served, not even from memory", async () => {
  await client.pushBlob("app", config.bytes);
  await client.pushManifest("app", "v1", leak);
  expect(await purge([name])).toMatchObject({ exitCode: 5, err: expect.stringContaining("is not deleted") });
  await type(["rm", `${host}/${name}`]);

  const declined = await purge([name], { isTerminal: true, input: "n\n" });
  expect(declined).toMatchObject({ exitCode: 1, err: expect.stringContaining("cannot be undone") });
  const { id }: { id: string } = JSON.parse((await client.post("/api/v1/backups")).body.toString());
  expect(await purge([name])).toMatchObject({
    exitCode: 6,
    out: "",
    err: expect.stringContaining("a backup is running"),
  });
  await client.delete(`/api/v1/backups/${id}`);
  expect((await client.getBlob("app", config.digest)).status).toBe(200);

  const [short] = /sha256:\w+/.exec((await type(["undelete", `${host}/app`, "--list"])).out) ?? [];
  expect(await purge([`app@${short}`])).toMatchObject({
    exitCode: 0,
    out: expect.stringContaining("purged from every node\n"),
  });
  expect((await client.getBlob("app", config.digest)).status).toBe(404);
  expect((await purge([name])).exitCode).toBe(3);
  expect((await type(["undelete", `${host}/app`, "--list"])).out).toBe("");
  expect((await type(["undelete", `${host}/app:v1`])).exitCode).toBe(3);
  expect(await purge(["--trash"])).toMatchObject({ exitCode: 0, out: "nothing to purge\n" });
});

test.each([[[]], [["app"]], [["app:v1"]], [[name, "--trash"]]])("gc purge %j is a usage error", async (words) => {
  expect((await purge(words)).exitCode).toBe(2);
});

test.each([{}, { trash: false }, { image: "app:v1" }, { image: "", trash: true }, { image: `${name}@x` }])(
  "the API refuses to purge %j",
  async (json) => {
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(json) };

    expect((await fetch(`http://${host}/api/v1/gc/purge`, request)).status).toBe(400);
  },
);
