/**
 * Cuts the power while a node starts for the first time, or as soon as it is ready. After such a cut, a LevelDB store
 * that was created but not synced refuses to open (leveldb 189), even if it had been closed properly.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";

import { Prng } from "../../../../cluster-sim/prng.ts";
import { noise } from "../../fixtures/oci-fixtures.ts";
import type { PowerDisk } from "../harness/power-disk.ts";
import { DidNotStartError, type StartStore } from "../harness/store-process.ts";

export type FirstStartReport = { readonly starts: number; readonly findings: readonly string[] };

export async function cutFirstStarts(
  start: StartStore,
  disk: PowerDisk,
  { seed, cycles }: { readonly seed: string; readonly cycles: number },
): Promise<FirstStartReport> {
  const prng = new Prng(seed);
  const findings: string[] = [];
  let startMs = 0;
  for (let cycle = 0; cycle < cycles; cycle += 1) {
    const folder = join(disk.path, `node-${cycle}`);
    await mkdir(folder);
    const beganMs = performance.now();
    const starting = start(folder).catch(notStarted);
    // The first half of a start only loads code.
    const afterMs = cycle % 2 === 0 ? undefined : Math.round((startMs * prng.integer(50, 100)) / 100);
    await (afterMs === undefined ? starting : delay(afterMs));
    disk.cut();
    if (afterMs === undefined) startMs = performance.now() - beganMs;
    await (await starting)?.kill();
    await disk.restore();

    await mkdir(folder, { recursive: true });
    const when = afterMs === undefined ? "when it was ready" : `${afterMs} ms after it began`;
    const again = await start(folder).catch(notStarted);
    if (again === undefined) findings.push(`it does not start after a cut ${when}`);
    await again?.client.pushBlob("first/start", noise(100, folder)).catch((cause: unknown) => {
      findings.push(`it takes nothing after a cut ${when}: ${String(cause)}; ${again.log.slice(-3).join("\n")}`);
    });
    await again?.kill();
  }
  return { starts: cycles, findings };
}

function notStarted(cause: unknown): undefined {
  if (!(cause instanceof DidNotStartError)) throw cause;
}
