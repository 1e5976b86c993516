/** The npm package and the chart, built in a checkout that has secrets. `packages.test.ts` has the .deb and the tarball. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { VERSION } from "../../../shared/version.ts";
import { run } from "../../support/deploy/programs.ts";
import { copyUsedCheckout, secretsIn } from "../../support/deploy/used-checkout.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const SHIPPED = ["nodes", "shared", "proto", "cluster-sim/lab", "deploy", "docs"];
const BUILD_MS_MAX = 300_000;
const BUILT = /^nodes\/(?:console\/)?dist\//;

const { path: cwd, remove } = await temporaryFolder();
afterAll(remove);
await copyUsedCheckout(cwd);
const inCheckout = async (program: string, ...words: readonly string[]) =>
  (await run(program, words, { cwd, env: { KUBECONFIG: "/dev/null", MAKEFLAGS: "" } })).stdout;

test("the npm package has every file that git tracks in its directories, and no other", needs("history"), async () => {
  const tracked = (await run("git", ["ls-files", ...SHIPPED])).stdout.trimEnd().split("\n");

  const [{ files }]: [{ files: { path: string }[] }] = JSON.parse(
    await inCheckout("npm", "pack", "--dry-run", "--json"),
  );

  const packed = files.map(({ path }) => path).filter((path) => SHIPPED.some((name) => path.startsWith(`${name}/`)));
  const sources = packed.filter((path) => !BUILT.test(path));
  expect(sources.toSorted(), "`files` in package.json must match them").toEqual(tracked.toSorted());
});

describe(".ci/package", { ...needs("helm"), timeout: BUILD_MS_MAX }, () => {
  test("without an image builds the npm package and the chart, with checksums and without secrets", async () => {
    const [chart, packed] = [`chart-meridian-${VERSION}.tgz`, `meridian-${VERSION}.tgz`];
    const listing = async (name: string) => await inCheckout("tar", "-tzf", `.cache/release/${name}`);

    await inCheckout(".ci/package", `v${VERSION}`);

    expect(await readdir(join(cwd, ".cache/release"))).toEqual(["SHA256SUMS", chart, packed]);
    expect(await inCheckout("sh", "-c", "cd .cache/release; sha256sum -c SHA256SUMS")).toBe(
      `${chart}: OK\n${packed}: OK\n`,
    );
    expect(await inCheckout("helm", "show", "values", `.cache/release/${chart}`)).toContain(
      "\n  repository: meridian\n",
    );
    expect(secretsIn(await listing(packed), "package/")).toEqual([]);
    expect(secretsIn(await listing(chart), "meridian/", "deploy/helm/meridian/")).toEqual([]);
  });

  test("refuses an empty image, so that a release cannot silently lack its .deb", async () => {
    await expect(inCheckout(".ci/package", `v${VERSION}`, "")).rejects.toThrow("must be HOST/PATH");
  });
});
