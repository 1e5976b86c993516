import { execFile } from "node:child_process";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { needs } from "../../support/runner/requirements.ts";

const MIB = 1024 * 1024;
const moduleAt = (path: string): string => JSON.stringify(new URL(`../../../${path}`, import.meta.url).href);
/** Prints by how much the memory has grown between the ends of the first and the last job. */
const JOBS = `
  import { randomBytes } from "node:crypto";
  import { gzipSync } from "node:zlib";
  import { threadedDeltaCodec } from ${moduleAt("nodes/platform/deltas/threaded-codec.ts")};
  import { cFunctions } from ${moduleAt("nodes/platform/system/c-library.ts")};
  import { ioOf } from ${moduleAt("test/support/fixtures/delta-codec.ts")};
  const layer = gzipSync(randomBytes(${4 * MIB}), { level: 0 });
  const sizes = [];
  for (let job = 0; job < 5; job += 1) {
    await threadedDeltaCodec("encode", ioOf(layer, layer, async () => undefined), new AbortController().signal);
    await gc({ type: "major", execution: "async", flavor: "last-resort" });
    cFunctions({ malloc_trim: { arguments: ["u64"], return: "i32" } })?.malloc_trim(0n);
    sizes.push(process.memoryUsage.rss());
  }
  console.log(sizes.at(-1) - sizes[0]);`;

test("the threads of finished deltas leave little memory behind", needs("linux"), async () => {
  // With this limit all arenas are taken, as in a node, so each new thread gets the next one in turn.
  const env = { ...process.env, MALLOC_ARENA_MAX: "6" };
  await using directory = await mkdtempDisposable(join(tmpdir(), "delta-memory-"));
  const script = join(directory.path, "jobs.mjs");
  await writeFile(script, JOBS);

  const { stdout } = await promisify(execFile)(process.execPath, ["--expose-gc", script], { env });

  expect(Number.parseInt(stdout, 10)).toBeLessThan(24 * MIB);
});
