/** What `meridian drill` does before it drains: its plan, its question, and its refusals. */
import { mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from "vitest";
import { type } from "../../../support/clients/cli-session.ts";
import { DRILL_POLICY, type DrilledCluster, startDrilledCluster } from "../../../support/drilled-cluster.ts";
import { applyPolicy } from "../../../support/fixtures/lazy-policy.ts";

let cluster: DrilledCluster;

beforeAll(async () => {
  cluster = await startDrilledCluster();
});

afterEach(async () => {
  expect(await cluster.run("status")).not.toMatch(/\bdrill\b/);
  expect(await readdir(cluster.folder)).toEqual([]);
});

afterAll(async () => await cluster[Symbol.asyncDispose]());

test("a dry run exits with 0 if the selected images survive, 6 if one would be lost, and 3 if none is selected", async () => {
  const safe = await cluster.drill(`--dry-run --through ${cluster.through()}`);
  const lossy = await cluster.drill("--dry-run --images **");
  const empty = await cluster.drill("--dry-run --images prod");

  expect([safe.exitCode, lossy.exitCode, empty.exitCode]).toEqual([0, 6, 3]);
  expect(safe.out).not.toContain("ci/job:1");
  expect(lossy.out).toContain("ci/job:1");
  expect(empty.err).toContain("prod selects no image");
  expect(await cluster.run("repos")).not.toContain("probe");
});

test("a dry run prints the loss as JSON", async () => {
  const { out } = await cluster.drill("--dry-run --images ** --format json");

  expect(JSON.parse(out)).toMatchObject({
    region: "eu",
    selected: 2,
    lost: { count: 1, images: [{ image: "ci/job:1" }] },
  });
});

test("without a terminal the drill shows its plan, and needs --yes", async () => {
  const { exitCode, err } = await cluster.drill(`--through ${cluster.through()}`);

  expect(exitCode).toBe(2);
  expect(err).toMatch(/drain eu-1 for 5m[^]*\/probe[^]*check 1 image [^]*eu\.html and .*eu\.json[^]*add --yes/);
});

test("on a terminal it asks, and keeps an earlier report if the answer is no", async () => {
  await writeFile(cluster.html, "last year");

  const { exitCode, err } = await cluster.drill("--for 1s", { isTerminal: true, input: "n\n" });

  expect([exitCode, await readFile(cluster.html, "utf8")]).toEqual([1, "last year"]);
  expect(err).toMatch(/because --through is missing[^]*which replaces \S+eu\.html\n[^]*Drain eu\? \[y\/N\]/);
  await rm(cluster.html);
});

test("it does not begin if one of the report's files cannot be written", async () => {
  const json = join(cluster.folder, "eu.json");
  await mkdir(json);

  const noFolder = await cluster.drill(`--yes --report ${cluster.folder}/missing/eu.html`);
  const noJson = await cluster.drill("--yes");

  expect([noFolder.exitCode, noJson.exitCode]).toEqual([3, 1]);
  expect(noJson.err).toContain(`a directory, not a file\n  where: ${json}`);
  await rm(json, { recursive: true });
});

test("it lists the repositories that `never` would refuse, and needs --force", async () => {
  const home = { match: "home/**", regions: { eu: "eager", "*": "never" } };
  await applyPolicy(cluster.addressOf("eu"), JSON.stringify({ replication: [home, ...DRILL_POLICY.replication] }));
  onTestFinished(async () => await applyPolicy(cluster.addressOf("eu"), JSON.stringify(DRILL_POLICY)));
  await cluster.run(`push sample:home ${cluster.addressOf("eu")}/home/app:v1`);

  const refused = await cluster.drill("--yes");
  const forced = await cluster.drill("--force", { isTerminal: true, input: "n\n" });

  expect(refused.exitCode).toBe(5);
  expect(refused.err).toMatch(/would refuse[^]*home\/app[^]*add --force/);
  expect(forced.err).toContain("Drain eu?");
});

test("it refuses without a healthy region to take the clients, even with --force", async () => {
  await cluster.run("members drain us-1");
  const withOne = await cluster.drill("--for 1s", { isTerminal: true, input: "n\n" });
  await cluster.run("members drain ap-1");
  onTestFinished(async () => {
    for (const node of ["us-1", "ap-1"]) await cluster.run(`members undrain ${node}`);
  });

  const { exitCode, err } = await cluster.drill("--yes --force");

  expect(withOne.err).toContain("Drain eu?");
  expect([exitCode, err]).toEqual([5, expect.stringMatching(/us-1[^]*no healthy region could take/)]);
});

test("it needs --force while a node that could get the clients does not answer", async () => {
  await cluster.nodes.ap.stop();
  onTestFinished(async () => {
    await cluster.nodes.ap.restart();
    await cluster.untilSettled();
  });

  const refused = await cluster.drill("--yes --for 1s");
  const forced = await cluster.drill("--force", { isTerminal: true, input: "n\n" });

  expect([refused.exitCode, refused.err]).toEqual([5, expect.stringMatching(/ap-1 could not be asked[^]*add --force/)]);
  expect(forced.err).toContain("Drain eu?");
});

test("it does not begin if the probe cannot push and pull", async () => {
  const { exitCode, err } = await cluster.drill(`--yes --through https://${cluster.through()}`);

  expect([exitCode, err]).toEqual([8, expect.stringContaining("the step tls failed")]);
});

test.for([
  ["--region mars", "write one of ap, eu, us"],
  ["--region eu --observe", "nothing to measure without --through"],
  ["--region eu --observe --dry-run", "cannot be used with"],
  ["--region eu --for soon", "Write a number with a unit"],
  ["--region eu --through 127.0.0.1:1/probe:v1", "takes no tag or digest"],
  ["--region eu --dry-run --images Prod/**", "Prod/**"],
  ["--dry-run", "--region"],
] as const)("drill %s is a usage error", async ([line, words]) => {
  const { exitCode, err } = await type(["drill", ...line.split(" "), "--server", cluster.addressOf("us")]);

  expect([exitCode, err]).toEqual([2, expect.stringContaining(words)]);
});
