/** Disks that fail under a running node. */
import { describe, expect, test } from "vitest";

import { needs } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";

describe("a disk", needs("linux", "root", "mounts"), () => {
  test("whose syncs fail after successful writes fences the node, and affects nothing else", async () => {
    const { ready, findings } = await inSandbox.failingDisk("late-sync");

    expect(findings).toEqual([]);
    expect(ready).toMatch(/the node is fenced: .*sync/);
  });

  test("that the kernel has turned read-only does so too, and no node starts on it", async () => {
    const { ready, findings } = await inSandbox.failingDisk("read-only");

    expect(findings).toEqual([]);
    expect(ready).toMatch(/the node is fenced: .*EROFS/);
  });

  test("with unreadable sectors does so too, names the blob on them, and serves no wrong byte", async () => {
    const { ready, findings } = await inSandbox.failingDisk("lost-sectors");

    expect(findings).toEqual([]);
    expect(ready).toMatch(/the node is fenced: .*EIO.*sha256:/);
  });
});
