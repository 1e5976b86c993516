import { chmod, mkdir, readdir, readFile, rm, stat, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { inspectDataDirectory, openDataDirectory } from "../../../../nodes/platform/data-directory/data-directory.ts";
import { SILENT } from "../../../support/fixtures/metadata-fixture.ts";
import { needs } from "../../../support/runner/requirements.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

describe("a data directory", () => {
  let root: string;
  let remove: () => Promise<void>;
  beforeEach(async () => {
    const folder = await temporaryFolder();
    root = join(folder.path, "made", "on", "the", "way");
    remove = folder.remove;
  });
  afterEach(async () => await remove());

  test("is created with everything it needs, accessible only to the node's user", async () => {
    const data = await openDataDirectory(root, SILENT);
    await data.close();

    expect(await readdir(root)).toEqual([
      "blobs",
      "format.json",
      "holder.json",
      "journal",
      "meta",
      "quarantine",
      "reserve",
      "staging",
    ]);
    expect((await stat(root)).mode & 0o777).toBe(0o700);
    expect(JSON.parse(await readFile(join(root, "format.json"), "utf8"))).toEqual({ format: 5 });
  });

  test("keeps the signing key from other users in a folder that they can read, also what an earlier version left", async () => {
    const modesOf = async (names: readonly string[]): Promise<number[]> =>
      await Array.fromAsync(names, async (name) => (await stat(join(root, name))).mode & 0o777);
    await mkdir(root, { recursive: true });
    await (await openDataDirectory(root, SILENT)).close();
    expect(await modesOf(["meta", "journal"])).toEqual([0o700, 0o700]);

    const secret = ["meta", "journal", "meta.damaged-2026-01-01", "format-3.backup"];
    for (const name of [...secret, ".", "other"]) {
      await mkdir(join(root, name), { recursive: true });
      await chmod(join(root, name), 0o755);
    }
    await (await openDataDirectory(root, SILENT)).close();

    expect(await modesOf(secret)).toEqual([0o700, 0o700, 0o700, 0o700]);
    expect(await modesOf([".", "other"])).toEqual([0o755, 0o755]);
  });

  test("is reopened as it was left", async () => {
    const before = await openDataDirectory(root, SILENT);
    await before.kv.commit([{ kind: "put", key: Buffer.from("key"), value: Buffer.from("value") }]);
    await (await before.disk.stage("a")).close();
    await before.close();

    const after = await openDataDirectory(root, SILENT);

    expect(await after.kv.get(Buffer.from("key"))).toEqual(Buffer.from("value"));
    expect(await after.disk.staged()).toEqual([{ name: "a", size: 0 }]);
    await after.close();
  });

  test("that has lost its store and its journal says so once, and a new one does not", async () => {
    const first = await openDataDirectory(root, SILENT);
    expect(first.kv.report.lost).toBeUndefined();
    await first.close();
    const second = await openDataDirectory(root, SILENT);
    expect(second.kv.report.lost).toBeUndefined();
    await second.close();
    for (const name of ["meta", "journal"]) await rm(join(root, name), { recursive: true });

    const third = await openDataDirectory(root, SILENT);
    expect(third.kv.report.lost).toBe("the store and its journal are gone");
    await third.close();
    const fourth = await openDataDirectory(root, SILENT);
    expect(fourth.kv.report.lost).toBeUndefined();
    await fourth.close();
  });

  test("can be used by one process at a time, and tells the second what to do", async () => {
    const first = await openDataDirectory(root, SILENT);

    await expect(openDataDirectory(root, SILENT)).rejects.toThrow(
      `the data directory ${root} is in use by another process (${process.pid}); stop it, or give this node its own directory`,
    );

    await first.close();
  });

  test("written by a version with another format is refused and left unchanged", async () => {
    await mkdir(root, { recursive: true });
    for (const text of ['{"format":6}', '{"format":0}', '{"format":"1"}', "{}"]) {
      await writeFile(join(root, "format.json"), text);

      await expect(openDataDirectory(root, SILENT)).rejects.toThrow("this version reads 5");
    }
    expect(await readdir(root)).toEqual(["format.json"]);
  });

  test("of format 4 gets format 5 without a copy", async () => {
    await (await openDataDirectory(root, SILENT)).close();
    await writeFile(join(root, "format.json"), '{"format":4}');

    await (await openDataDirectory(root, SILENT)).close();

    expect(JSON.parse(await readFile(join(root, "format.json"), "utf8"))).toEqual({ format: 5 });
    expect(await readdir(root)).not.toContainEqual(expect.stringContaining("backup"));
  });

  test("whose format file is damaged is left unchanged, and following the hint repairs it", async () => {
    const before = await openDataDirectory(root, SILENT);
    await before.kv.commit([{ kind: "put", key: Buffer.from("key"), value: Buffer.from("value") }]);
    await before.close();
    for (const text of ["", "not json", "[]", '{"form']) {
      await writeFile(join(root, "format.json"), text);

      await expect(openDataDirectory(root, SILENT)).rejects.toThrow(/is damaged.*; if .* remove the file/);
    }

    await rm(join(root, "format.json"));
    const after = await openDataDirectory(root, SILENT);

    expect(await after.kv.get(Buffer.from("key"))).toEqual(Buffer.from("value"));
    await after.close();
  });

  test("that cannot be created leads to an error with the reason", async () => {
    const file = join(root, "..");
    await mkdir(join(file, ".."), { recursive: true });
    await writeFile(file, "a file");

    await expect(openDataDirectory(root, SILENT)).rejects.toThrow(
      /cannot write the data directory .*: E(NOTDIR|EXIST)/,
    );
    // On Linux, making a folder in /proc fails as if its parent did not exist.
    await expect(openDataDirectory("/proc/meridian/data", SILENT)).rejects.toThrow(/cannot write the data directory/);
  });

  test("that contains a file of another user leads to an error with the solution", needs("linux"), async () => {
    await mkdir(root, { recursive: true });
    // Not even root may read this one.
    await symlink("/proc/sys/vm/compact_memory", join(root, "format.json"));

    await expect(openDataDirectory(root, SILENT)).rejects.toThrow(
      /^cannot use the data directory .*: EACCES: .*format.json'; .* chown -R$/,
    );
  });

  test.for(["meta", "journal", "keys", `keys/${"0".repeat(64)}`])(
    "whose %s belongs to another user fails the check as it fails the start",
    needs("linux"),
    async (name) => {
      await mkdir(join(root, name, ".."), { recursive: true });
      await expect(inspectDataDirectory(root, "cluster/eu-1")).resolves.toMatchObject({ isUsed: false });
      await symlink("/proc/sys/vm/compact_memory", join(root, name));
      const refusal = new RegExp(`^cannot use the data directory .*: EACCES: .*${name}'; .* chown -R$`);

      await expect(inspectDataDirectory(root, "cluster/eu-1")).rejects.toThrow(refusal);
      await expect(openDataDirectory(root, SILENT)).rejects.toThrow(refusal);
    },
  );

  test("may have a volume's lost+found among its keys", needs("linux"), async () => {
    await mkdir(join(root, "keys"), { recursive: true });
    await symlink("/proc/sys/vm/compact_memory", join(root, "keys", "lost+found"));

    await expect(inspectDataDirectory(root, "cluster/eu-1")).resolves.toMatchObject({ isUsed: false });
  });

  test(
    "that itself belongs to another user leads to an error with the solution for that case",
    needs("linux"),
    async () => {
      // Not even root may write here; in some containers nobody may because it is mounted so.
      await expect(openDataDirectory("/proc/sys/vm", SILENT)).rejects.toThrow(
        /^cannot write the data directory .*: EACCES; .* chown -R$|read-only/,
      );
    },
  );
});
