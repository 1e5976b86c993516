/** What a real node says about a user's mistake, and about its own. */
import { afterAll, expect, test } from "vitest";
import { invariant } from "../../../shared/invariant.ts";
import { type } from "../../support/clients/cli-session.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const { path: data, remove } = await temporaryFolder();
afterAll(remove);

test("a command that is given the ops port names it, and advises no upgrade", async () => {
  await using node = await startConfiguredNode({ data });

  for (const words of [
    ["status", "--server", node.ops],
    ["in-use", "--server", node.ops],
    ["tags", `${node.ops}/app`],
  ]) {
    const { exitCode, err } = await type(words);

    expect(exitCode).toBe(3);
    expect(err).toMatch(/this is the node's ops port.*use the port of listen\.registry.*443/s);
    expect(err).not.toContain("upgrade");
  }
});

test("a violated invariant is logged and counted even if it is caught, until the node stops", async () => {
  const errors: unknown[] = [];
  await using node = await startConfiguredNode({ data }, (level, _event, fields) => {
    if (level === "error") errors.push(fields);
  });
  expect(await node.metrics()).toContain("\nmeridian_invariant_violations_total 0\n");

  expect(() => invariant(false, "water is wet")).toThrow();
  expect(await node.metrics()).toContain("\nmeridian_invariant_violations_total 1\n");
  await node.stop();
  expect(() => invariant(false, "fire is hot")).toThrow();

  expect(errors).toEqual([{ error: expect.objectContaining({ message: "water is wet" }) }]);
});
