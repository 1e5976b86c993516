/** JSON that is within the limits of size, and would still keep the parser busy for most of a second. */
import { afterAll, expect, test } from "vitest";
import { OCI_IMAGE_CONFIG } from "../../../shared/oci/media-types.ts";
import { hasRootFilesystem } from "../../../shared/security/content-kind.ts";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { cpuMs } from "../../support/cpu-time.ts";
import { content, descriptorOf, EMPTY, image } from "../../support/fixtures/oci-fixtures.ts";
import { startTestNode } from "../../support/test-node.ts";

const node = await startTestNode();
afterAll(async () => await node[Symbol.asyncDispose]());
await node.client.pushBlob("app", EMPTY.bytes);

const annotations = (count: number, from = 0) =>
  Object.fromEntries(Array.from({ length: count }, (_, number) => [`name-${from + number}`, "value"]));
const layers = (annotationsOf: (number: number) => object) =>
  Array.from({ length: 5_000 }, (_, number) => ({ ...descriptorOf(EMPTY), annotations: annotationsOf(number) }));
const history = (steps: number): string => `"history":[${"{},".repeat(steps)}{}]`;

test.for([
  ["9,000 annotations", 201, { annotations: annotations(9_000) }],
  ["the same annotations on each of 5,000 layers", 201, { layers: layers(() => annotations(5)) }],
  ["11,000 annotations", 400, { annotations: annotations(11_000) }],
  ["11,000 unknown fields", 400, { unknown: annotations(11_000) }],
  ["other annotations on each of 5,000 layers", 400, { layers: layers((number) => annotations(5, number)) }],
] as const)("a manifest with %s gets %i", async ([, status, fields]) => {
  const reply = await node.client.putManifest("app", "v1", image({ fields }));

  expect([reply.status, reply.body.includes("more than 10000 different fields")]).toEqual([status, status === 400]);
});

test("a config with very many values is served, but not parsed for the console", async () => {
  const config = content(`{${history(300_000)}}`, OCI_IMAGE_CONFIG);
  await node.client.pushManifest("app", "wide", image({ config }), [config]);

  expect(jsonOf(await node.client.get("/api/v1/image?image=app:wide"))).toMatchObject({
    configProblem: "more than 50000 values",
  });
  expect((await node.client.getBlob("app", config.digest)).status).toBe(200);
});

test("the gate finds a config's root file system in less time than it takes to parse the config", () => {
  const wide = `"config":${JSON.stringify(annotations(150_000))}`;
  const configs = [`{${wide}}`, `{${wide},"r\\u006fotFS":{}}`, `{${wide}} junk`].map((text) => Buffer.from(text));
  const costMs = (work: () => unknown): number => {
    const startedMs = cpuMs();
    work();
    return cpuMs() - startedMs;
  };

  expect(configs.map(hasRootFilesystem)).toEqual([false, true, true]);
  expect(costMs(() => hasRootFilesystem(Buffer.from(`{${wide}}`)))).toBeLessThan(costMs(() => JSON.parse(`{${wide}}`)));
});
