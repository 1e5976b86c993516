/** Disks that are full, out of inodes or too small, and a process that may open few files. */
import { describe, expect, test } from "vitest";
import { effort, SAMPLE, sample } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { inSandbox } from "../support/torture/enter-sandbox.ts";

/** The disk is filled before one request in this many. */
const PARTS = effort(4, 1);

describe("a disk that becomes full before each request of a push in turn", needs("linux", "root", "mounts"), () => {
  test.each(sample(["full-ext4", "full-tmpfs", "no-inodes"] as const, 1))(
    "leads to clear refusals, loses nothing, and needs no restart once there is room again (zot 3963, %s)",
    async (scenario) => {
      const { steps, refused, restarts, findings } = await inSandbox.exhaustion(scenario, {
        part: SAMPLE % PARTS,
        parts: PARTS,
      });

      expect(findings).toEqual([]);
      expect(restarts).toBe(0);
      expect(steps).toBeGreaterThan(10);
      expect(refused).toBeGreaterThan(steps / PARTS);
    },
  );
});

describe("a disk without a free byte", needs("linux", "root", "mounts"), () => {
  test.each(sample([false, true], 1))(
    "is freed by rm and gc purge, and pushes resume (restarted while full: %s)",
    async (isRestarted) => {
      expect(await inSandbox.collectWhenFull({ isRestarted })).toEqual({
        freeBlocksWhenFull: 0,
        purged: expect.stringMatching(/eu-1 +3 +256MiB/),
      });
    },
  );
});

describe("a node whose disk has less free space than its reserve", needs("linux", "root", "mounts"), () => {
  test.each(["small-ext4", "small-tmpfs"] as const)(
    "serves reads, and refuses every upload before it starts (%s)",
    async (scenario) => {
      const { answers, retryAfter, ready } = await inSandbox.tooSmall(scenario);

      expect(new Set(answers.map(({ request, status }) => `${request} ${status}`))).toEqual(
        new Set(["start-upload 503", "put-manifest 400"]),
      );
      expect(retryAfter).toBe("60");
      expect(ready).toBe("ok");
    },
  );
});

describe("a node with a low limit of open files", needs("linux", "root", "mounts"), () => {
  test("keeps files for its work, however many connections and uploads its clients leave open", async () => {
    expect(await inSandbox.fewFiles()).toEqual({ findings: [] });
  });

  test("refuses clearly while it can open none, loses nothing, and needs no restart", async () => {
    const { refused, pulledWith, findings } = await inSandbox.noFiles();

    expect(findings).toEqual([]);
    expect(pulledWith).toBe(503);
    expect(refused).toBeGreaterThan(0);
  });
});
