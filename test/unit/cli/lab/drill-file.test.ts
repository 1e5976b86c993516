import { glob, mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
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
])("the drill %j is refused before a lab starts", async (text, why) => {
  await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-drill-"));
  const file = join(folder.path, "drill.yaml");
  await writeFile(file, text);

  expect(await type(["lab", "drill", file])).toMatchObject({ exitCode: 2, err: expect.stringContaining(why) });
});
