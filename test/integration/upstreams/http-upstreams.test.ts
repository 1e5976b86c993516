import { expect, test } from "vitest";
import { artifact, descriptorOf, index } from "../../support/fixtures/oci-fixtures.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { startHttpUpstream } from "../../support/upstreams/http-upstream.ts";
import { portTo } from "./http-port.ts";

test("a miss costs one request", async () => {
  await using upstream = await startHttpUpstream();
  const port = portTo(upstream.url);

  await port.resolve();
  await port.manifest();

  expect(upstream.takeRequests()).toEqual(["HEAD app/manifests/v1", "GET app/manifests/v1"]);
});

test.for([
  [429, { kind: "limited", retryAfterMs: 0 }],
  [502, { kind: "unreachable" }],
] as const)("a %i is reported without a second attempt, and the allowance is noted", async ([status, error]) => {
  const headers = { "retry-after": "0", "ratelimit-limit": "100;w=21600", "ratelimit-remaining": "7;w=21600" };
  await using server = await startScriptedServer(() => ({ status, headers }));
  const port = portTo(`http://${server.host}`);

  await expect(port.manifest()).rejects.toMatchObject(error);
  expect(server.received).toHaveLength(1);
  expect(port.rateLimit()).toEqual({ limit: 100, remaining: 7 });
});

test("a manifest that comes without a rate limit ends the limit of its repository", async () => {
  const { digest, mediaType } = index([]);
  const headers = { "docker-content-digest": digest, "content-type": mediaType, "content-length": "2" };
  const limits = [{ "ratelimit-remaining": "7;w=21600" }];
  await using server = await startScriptedServer(() => ({ status: 200, headers: { ...headers, ...limits.pop() } }));
  const port = portTo(`http://${server.host}`);

  await port.resolve();
  expect(port.rateLimit()).toEqual({ remaining: 7 });
  await port.resolve();
  expect(port.rateLimit()).toBeUndefined();
});

test("a 404 of the token service does not mean that the image is gone", async () => {
  await using upstream = await startHttpUpstream();
  upstream.fault = ({ url }) => (url.pathname === "/token" ? { status: 404 } : undefined);

  await expect(portTo(upstream.url).resolve()).rejects.toMatchObject({ kind: "invalid" });
});

test("a caller that gives up does not end the login that others wait for", async () => {
  await using upstream = await startHttpUpstream();
  const { manifest } = upstream.publish("app", "v1");
  const port = portTo(upstream.url);
  const [impatient, answer] = [new AbortController(), Promise.withResolvers<undefined>()];
  upstream.fault = ({ url }, serve) => {
    if (url.pathname !== "/token") return undefined;
    impatient.abort(new Error("gone"));
    return { ...serve(), after: answer.promise };
  };

  await expect(port.resolve(impatient.signal)).rejects.toThrow("gone");
  answer.resolve(undefined);

  expect(await port.resolve()).toBe(manifest.digest);
  expect(upstream.received.filter(({ url }) => url.pathname === "/token")).toHaveLength(1);
});

test("a blob is resumed while each attempt brings bytes, and must have its size", async () => {
  await using upstream = await startHttpUpstream();
  const [, layer] = upstream.publish("app", "v1").blobs;
  const port = portTo(upstream.url);

  for (const size of [255, 257]) await expect(port.blob(layer, size)).rejects.toMatchObject({ kind: "invalid" });
  upstream.fault = ({ url }, serve) =>
    url.pathname.startsWith("/storage/") ? { ...serve(), cutAfter: 100 } : undefined;
  expect(await port.blob(layer)).toEqual(layer.bytes);
});

test("the next page of a list is asked of the upstream, whatever host its Link names", async () => {
  await using other = await startScriptedServer(() => ({ json: { tags: ["stolen"] } }));
  const link = `<http://${other.host}/v2/private/tags/list?last=a>; rel="next"`;
  await using server = await startScriptedServer(({ url }) =>
    url.searchParams.has("last") ? { json: { tags: ["b", "no tag"] } } : { json: { tags: ["a"] }, headers: { link } },
  );

  expect(await portTo(`http://${server.host}`).tags()).toEqual(["a", "b"]);
  expect(other.received).toEqual([]);
});

test("a list that is too long is an error, not a shorter list", async () => {
  const padding = "x".repeat(3 * 1024 * 1024);
  await using server = await startScriptedServer(({ url }) => {
    const page = Number(url.searchParams.get("page")) + 1;
    return { json: { tags: [`v${page}`], padding }, headers: page < 8 ? { link: `<?page=${page}>; rel="next"` } : {} };
  });

  await expect(portTo(`http://${server.host}`).tags()).rejects.toThrow("the list is larger than");
});

test.for([404, 406, 401])(
  "where the referrers API answers %i the fallback tag counts, unless it is the image itself",
  async (status) => {
    await using upstream = await startHttpUpstream({ noReferrers: { status } });
    const subject = index([upstream.publish("app", "v1").manifest]);
    const signature = artifact(subject, "application/signature");
    const [port, tag] = [portTo(upstream.url), subject.digest.replace(":", "-")];

    expect(await port.referrers(subject)).toEqual([]);
    upstream.store("app", tag, subject);
    expect(await port.referrers(subject)).toEqual([]);
    upstream.store("app", tag, index([signature]));
    expect(await port.referrers(subject)).toEqual([descriptorOf(signature)]);
    expect(upstream.takeRequests().filter((line) => line.startsWith("GET app/manifests"))).toHaveLength(1);
  },
);

test.for([
  [{ status: 403 }, "denied"],
  [{ status: 429 }, "limited"],
  [{ status: 500 }, "unreachable"],
  [{ bytes: Buffer.from("no list") }, "invalid"],
  [{ json: { manifests: [] } }, undefined],
] as const)("the answer %j of the referrers API does not hide the fallback tag", async ([answer, kind]) => {
  await using upstream = await startHttpUpstream();
  const subject = upstream.publish("app", "v1").manifest;
  const signature = artifact(subject, "application/signature");
  const port = portTo(upstream.url);
  upstream.fault = ({ url }) => (url.pathname.includes("/referrers/") ? answer : undefined);

  // Without the tag a failure stands, or a signed image would pass for unsigned.
  const withoutTag = await port.referrers(subject).catch((cause: unknown) => cause);
  expect(withoutTag).toMatchObject(kind === undefined ? [] : { kind });
  upstream.store("app", subject.digest.replace(":", "-"), index([signature]));
  expect(await port.referrers(subject)).toEqual([descriptorOf(signature)]);
});
