/** A copy of `.ci/run`, on a PATH where `make` only reports counts, and the programs that it would install do nothing. */
import { spawnSync } from "node:child_process";
import { mkdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const SCRIPT = await readFile(join(PROJECT, ".ci/run"), "utf8");
const REAL_PROGRAMS = "awk bash dirname grep mkdir mktemp rm sed sort tail timeout tr";
const LISTED_PROGRAMS =
  SCRIPT.match(/NEEDS=\([^)]*/g)
    ?.join(" ")
    .match(/[\w.-]+(?=:)/g) ?? [];
const UNPACKED_PROGRAMS = SCRIPT.match(/(?<=unpack_program )\S+/g) ?? [];
const REQUIRED = "REQUIRE_DOCKER=1 REQUIRE_ROOT=1 REQUIRE_TOOLS=1";
const GATE = ["--silent setup", "check TIDY=0", "test", `test-gate ${REQUIRED} SHARD=`];
const OTHER_VERSIONS = [
  "test-all FILES=deploy/front e2e/one-name proxied-rollout REQUIRE_ROOT=1 REQUIRE_TOOLS=1",
  "test-all NODE_VERSION=26.10.0 FILES=limits/floods node/runtime",
  `test-private NODE_VERSION=27.10.0 ${REQUIRED} SHARD=`,
  "--silent setup",
];
const FULL = [...GATE, `test-slow ${REQUIRED} SHARD=`, ...OTHER_VERSIONS];
const NPM = `#!/bin/sh
echo '["27.9.0", "27.10.0", "28.0.0-rc.1", "26.15.1"]'
`;
/** The target in `ODD_TARGET` reports `ODD_COUNTS` and ends with `ODD_STATUS`. */
const MAKE = `#!/bin/sh
echo "called: $*"
echo "seeds: SAMPLE=$SAMPLE PROPERTY_SEED=$PROPERTY_SEED"
mkdir -p .cache
if [ "$1" = "$ODD_TARGET" ]; then echo "$ODD_COUNTS" >.cache/test-counts.json; exit "$ODD_STATUS"; fi
echo '{"passed":5,"failed":0,"skipped":0}' >.cache/test-counts.json
`;

async function ciRun(words: readonly string[], variables: NodeJS.ProcessEnv = {}, missing?: string) {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const addProgram = async (file: string, text: string) => await writeFile(join(path, file), text, { mode: 0o755 });
  for (const folder of ["bin", ".ci"]) await mkdir(join(path, folder));
  await addProgram("nothing", "#!/bin/sh\n");
  for (const name of ["apt-get", "docker", ...LISTED_PROGRAMS, ...UNPACKED_PROGRAMS]) {
    if (name !== "make" && name !== "npm") await symlink("../nothing", join(path, "bin", name));
  }
  if (missing !== undefined) await rm(join(path, "bin", missing));
  await run("bash", ["-c", `ln -s $(type -P ${REAL_PROGRAMS}) bin/`], { cwd: path });
  await addProgram("bin/make", MAKE);
  await addProgram("bin/npm", NPM);
  await addProgram(".ci/as-newcomer", '#!/bin/sh\nexec "$@"\n');
  await addProgram(".ci/current-proxies", "#!/bin/sh\n");
  await addProgram(".ci/run", SCRIPT);

  const env = { PATH: join(path, "bin"), HOME: path, ...variables };
  const { status, stdout, stderr } = spawnSync(join(path, ".ci/run"), words, { env, encoding: "utf8" });
  const calls = stdout.match(/(?<=^called: ).*/gm) ?? [];
  const seeds = [...new Set(stdout.match(/(?<=^seeds: ).*/gm))];
  return { status, stdout, stderr, calls, seeds, lastLine: stdout.trim().split("\n").at(-1) };
}

describe(".ci/run", needs("linux"), () => {
  test("runs the gate, and draws no seed", async () => {
    expect(await ciRun([])).toMatchObject({
      status: 0,
      stderr: "",
      calls: GATE,
      seeds: ["SAMPLE= PROPERTY_SEED="],
      lastLine: "10 passed, 0 failed, 0 skipped",
    });
  });

  test("--full runs the slow tests and those with other versions of Node and the proxies after the gate, and counts each stage", async () => {
    const result = await ciRun(["--full"]);

    expect(result).toMatchObject({
      status: 0,
      stderr: "",
      calls: FULL,
      lastLine: "30 passed, 0 failed, 0 skipped",
    });
    expect(result.stdout).toMatch(/^ +\d+ s {2}make test-slow: passed 5, failed 0, skipped 0$/m);
  });

  test("--full draws new seeds and prints them, unless they are given", async () => {
    const [first, second] = [await ciRun(["--full"]), await ciRun(["--full"])];
    const replay = await ciRun(["--full"], { SAMPLE: "0", PROPERTY_SEED: "8" });

    expect(first.seeds).toEqual([expect.stringMatching(/^SAMPLE=\d{1,9} PROPERTY_SEED=\d{1,9}$/)]);
    expect(first.stdout).toContain(`${first.seeds[0]} .ci/run --full\n`);
    expect(second.seeds).not.toEqual(first.seeds);
    expect(replay.seeds).toEqual(["SAMPLE=0 PROPERTY_SEED=8"]);
  });

  test.for([
    { shard: "1/12", before: GATE.slice(0, 3) },
    { shard: "11/12", before: GATE.slice(0, 1) },
  ])("runs the checks and make test only in the first shard: $shard", async ({ shard, before }) => {
    expect(await ciRun(["--shard", shard, "--full"])).toMatchObject({
      status: 0,
      calls: [...before, `test-gate ${REQUIRED} SHARD=${shard}`, `test-slow ${REQUIRED} SHARD=${shard}`],
    });
  });

  test.for([
    { target: "check", does: "fails", counts: {}, exitCode: "1" },
    { target: "test", does: "counts a failure", counts: { passed: 4, failed: 1 }, exitCode: "0" },
    { target: "test-gate", does: "skips a test", counts: { passed: 4, skipped: 1 }, exitCode: "0" },
    { target: "test-gate", does: "fails after its tests", counts: { passed: 5 }, exitCode: "1" },
    { target: "test-slow", does: "runs nothing", counts: {}, exitCode: "0" },
    { target: "test-private", does: "counts a failure", counts: { passed: 4, failed: 1 }, exitCode: "1" },
  ])("runs every stage, and then fails, if $target $does", async ({ target, counts, exitCode }) => {
    const variables = { ODD_TARGET: target, ODD_COUNTS: JSON.stringify(counts), ODD_STATUS: exitCode };

    expect(await ciRun(["--full"], variables)).toMatchObject({ status: 1, calls: FULL });
  });

  test.for([
    ["--ful", "unknown argument '--ful'"],
    ["--shard", "such as 2/4, not ''"],
    ["--shard 0/4", "not '0/4'"],
    ["--shard 5/4", "not '5/4'"],
  ] as const)("refuses %s before it does anything", async ([line, message]) => {
    expect(await ciRun(line.split(" "))).toMatchObject({
      status: 2,
      stdout: "",
      stderr: expect.stringContaining(message),
    });
  });

  test("installs a current Go only with --full, and only if the machine has none", async () => {
    const runs = [await ciRun(["--full"], {}, "go"), await ciRun(["--full"]), await ciRun([], {}, "go")];

    expect(runs.map(({ stdout }) => stdout.includes("installing go-nocgo"))).toEqual([true, false, false]);
  });

  test("says first how to get micromamba, if a program must be installed with it", async () => {
    const { stderr } = await ciRun([], {}, "cosign");

    expect(stderr).toMatch(/^\.ci\/run: micromamba is not on PATH.*: cosign\ntry: install it as https:/);
  });
});
