/** Sectors that can't be read, under the store or the journal of a node that starts. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";

import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { CanonicalPush } from "../support/torture/harness/canonical-push.ts";
import { inspect } from "../support/torture/harness/inspection.ts";
import { Oracle } from "../support/torture/harness/oracle.ts";
import { meridian } from "../support/torture/harness/store-process.ts";

const CASES = [
  { folder: "journal", files: /^segment/, word: "acknowledged changes may be missing" },
  { folder: "meta", files: /\.ldb$/, word: "rebuilt from the journal" },
] as const;

describe("a node that starts", needs("linux", "strace"), () => {
  test.each(CASES)(
    "on a disk that cannot read its $folder has everything it acknowledged, and reports the loss",
    async (lost) => {
      const { path: folder, remove } = await temporaryFolder();
      const oracle = new Oracle();
      // Two processes, because LevelDB makes tables of its log only at the next start. Both are killed.
      for (const life of ["first", "second"]) {
        const store = await meridian()(folder);
        await new CanonicalPush(store.client, oracle, life).run();
        await store.kill();
      }
      const names = await readdir(join(folder, "data", lost.folder));
      const paths = names
        .filter((name) => lost.files.test(name))
        .map((name) => join(folder, "data", lost.folder, name));
      expect(paths.length).toBeGreaterThan(0);
      const failing = ["-e", "trace=pread64,read", "-e", "inject=pread64,read:error=EIO:when=1+"];
      // `-D` makes the node the child, not strace: otherwise it would survive the kill.
      const wrapper = ["strace", "-D", "-f", "-o", "/dev/null", ...failing, ...paths.flatMap((path) => ["-P", path])];

      const store = await meridian({ wrapper })(folder);

      expect(store.log.join("\n")).toContain(lost.word);
      expect(await inspect(store.client, oracle, oracle.registers())).toEqual([]);
      await store.kill();
      await remove();
    },
  );
});
