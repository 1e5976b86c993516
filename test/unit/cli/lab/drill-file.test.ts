import { glob, mkdir, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readDrill } from "../../../../nodes/cli/lab/drill/read-drill.ts";
import { type } from "../../../support/clients/cli-session.ts";

test("the ten shipped drills are valid", async () => {
  const files = glob(join(import.meta.dirname, "../../../../deploy/drills/*.yaml"));

  expect(await Array.fromAsync(files, async (file) => await readDrill(file, undefined))).toHaveLength(10);
});

test.each([
  ["[]", "must be a mapping"],
  ["steps: []", ":1: steps"],
  ["step: [{ heal: }]", "did you mean steps?"],
  ["topology: eu,eu\nsteps: [{ heal: }]", ":1: topology must be regions such as"],
  ["topology: eu,us\nsteps:\n  - heal:\n  - kill: ap", ":4: step 2: no node is called ap"],
  ["steps: [{ heal: }]\npolicy: { replicaton: [] }", ":2: policy: replicaton"],
  ["steps: [{ heal: }]\npolicy: {}\npolicyFile: policy.yaml", ":3: write policy or policyFile, not both"],
  ["steps: [{ heal: }]\npolicyFile: policy.yaml", "policy.yaml:2: replication"],
])("the drill %j is refused before a lab starts", async (text, why) => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-drill-"));
  const file = join(folder.path, "drill.yaml");
  await writeFile(file, text);
  await writeFile(join(folder.path, "policy.yaml"), "replication:\n  - { match: a, regions: { mars: eager } }");

  expect(await type(["lab", "drill", file])).toMatchObject({ exitCode: 2, err: expect.stringContaining(why) });
});

test("a `policyFile` is relative to the drill, and loses the sections that reach other registries or block pulls", async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-drill-"));
  const file = join(folder.path, "drills/drill.yaml");
  const kept = { immutable: [{ match: "prod/**" }], retention: [{ match: "ci/**", keepLast: 2 }] };
  const omitted = {
    exports: [{ match: "**", to: "http://127.0.0.1:1" }],
    upstreams: [{ prefix: "hub", url: "http://127.0.0.1:1" }],
    security: [{ match: "**", blockSeverity: "critical" }],
  };
  await mkdir(join(folder.path, "drills"));
  await writeFile(file, "{ policyFile: ../policy.yaml, steps: [{ heal: }] }");
  await writeFile(join(folder.path, "policy.yaml"), JSON.stringify({ ...kept, ...omitted }));

  const { policy = "", omittedSections } = await readDrill(file, undefined);

  expect([parse(policy), omittedSections]).toEqual([kept, Object.keys(omitted)]);
});
