/** A node that is only busy must not turn red: its clients would move to the next node, and overload that too. */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFile } from "node:fs/promises";
import { availableParallelism } from "node:os";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { RegionClient, sha256 } from "../support/clients/region-client.ts";

const LOAD_MS = 10 * 60_000;
const CHECKS = ["healthz/region", "healthz/serving", "readyz"];
/** One size for each client. */
const LAYER_BYTES = [...Array.from({ length: 31 }, () => 10_240), 8 * 1024 * 1024];

test("nodes under full load, on busy cores, stay green for ten minutes", { timeout: 2 * LOAD_MS }, async () => {
  await using cleanUp = new AsyncDisposableStack();
  const lab = cleanUp.adopt(await startLab({ regions: ["eu:2"], latencies: "none" }), async (one) => await one.stop());
  const clients = lab.nodes.map((node) => new RegionClient(node));
  const answers = async (): Promise<readonly string[]> => {
    const urls = lab.nodes.flatMap(({ ops }) => CHECKS.map((check) => `http://${ops}/${check}`));
    return await Promise.all(urls.map(async (url) => await (await fetch(url)).text()));
  };
  await expect.poll(async () => new Set(await answers())).toEqual(new Set(["ok\n"]));
  const signal = AbortSignal.timeout(LOAD_MS);
  for (let count = 0; count < 2 * availableParallelism(); count += 1) {
    cleanUp.use(spawn(process.execPath, ["--eval", "for (;;);"], { stdio: "ignore" }));
  }

  const seen = new Set<string>();
  const watch = async (): Promise<void> => {
    while (!signal.aborted) {
      for (const answer of await answers()) seen.add(answer);
      await sleep(250);
    }
  };
  const pushAndPull = async (bytes: number, index: number): Promise<void> => {
    const [first = expect.unreachable(), second = first] = index % 2 === 0 ? clients : clients.toReversed();
    while (!signal.aborted) {
      const layer = randomBytes(bytes);
      await first.pushImage(`load/app-${index}`, ["latest"], [layer]);
      for (const client of [first, second]) {
        expect(await client.pullBlob(`load/app-${index}`, sha256(layer))).toMatchObject({ isIntact: true });
      }
    }
  };
  await Promise.all([watch(), ...LAYER_BYTES.map(async (bytes, index) => await pushAndPull(bytes, index))]);

  expect(seen).toEqual(new Set(["ok\n"]));
  for (const node of lab.nodes) {
    const attempts = { operation: "store-layer", result: "ok" };
    expect(await new RegionClient(node).metric("meridian_operation_attempts_total", attempts)).toBeGreaterThan(1_000);
    // The log also has an alarm that was too short for the polls.
    const lines = (await readFile(node.log, "utf8")).split("\n");
    expect(lines.filter((line) => line.includes("an operation that clients need"))).toEqual([]);
  }
});
