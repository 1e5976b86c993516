/** The manual's two installations. npm itself and the libraries come from the machine's package registry. */
import { readFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { VERSION } from "../../shared/version.ts";
import { expectInitAndPull } from "../support/deploy/init-and-pull.ts";
import { PROJECT, run } from "../support/deploy/programs.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const GIT_FLAG = "--allow-git=root";
/** An installation from git has no bundle, so its first start compiles all sources. */
const FIRST_START_MS_MAX = 240_000;
const QUIET = ["--no-audit", "--no-fund", "--no-update-notifier"];

test("the reference names the flag of the installation from git", async () => {
  const reference = await readFile(join(PROJECT, "docs/reference/deployment.md"), "utf8");

  expect(reference).toContain(`npm install --global ${GIT_FLAG} git+`);
});

describe.each(["11.19.1", "12.2.3"])("npm %s", { timeout: 900_000 }, async (version) => {
  const { path: root, remove } = await temporaryFolder();
  const env = { PATH: [join(root, "node_modules/.bin"), process.env["PATH"]].join(delimiter) };
  const npm = async (...words: readonly string[]) => await run("npm", [...words, ...QUIET], { cwd: root, env });

  beforeAll(async () => await npm("install", "--prefix", root, `npm@${version}`));
  afterAll(remove);

  async function expectToInstall(name: string, words: readonly string[]): Promise<void> {
    const prefix = join(root, name);
    expect((await npm("--version")).stdout).toBe(`${version}\n`);

    await npm("install", "--global", "--prefix", prefix, ...words);

    await expectInitAndPull(prefix, join(prefix, "bin/meridian"), env, FIRST_START_MS_MAX);
  }

  test("installs the packed file, which runs init and serves a pull", async () => {
    await run("npm", ["pack", "--pack-destination", root], { env });

    await expectToInstall("packed", [`./meridian-${VERSION}.tgz`]);
  });

  test("installs the last commit from git, which runs init and serves a pull", async () => {
    await expectToInstall("git", [GIT_FLAG, `git+file://${PROJECT}`]);
  });
});
