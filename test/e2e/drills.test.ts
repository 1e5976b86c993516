/** The drills of deploy/drills, each on a lab that it starts itself. */
import { readdirSync } from "node:fs";
import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { DrillResult } from "../../cluster-sim/lab/drill/result.ts";
import { type } from "../support/clients/cli-session.ts";
import { effort, IS_SOAK } from "../support/runner/effort.ts";

const DRILLS = join(import.meta.dirname, "../../deploy/drills");

async function run(drill: string) {
  await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-drill-"));
  const [file, report] = [join(folder.path, "drill.yaml"), join(folder.path, "report.html")];
  await writeFile(file, drill);
  const { exitCode, out, err } = await type(["lab", "drill", file, "--report", report, "--format", "json"]);
  const result: DrillResult = JSON.parse(out);
  return { exitCode, err, result, html: await readFile(report, "utf8") };
}

const SHIPPED = effort(["region-lost-write-concern.yaml", "one-link-cut.yaml"], readdirSync(DRILLS));

test.each(SHIPPED)("the drill %s passes", async (name) => {
  const { exitCode, result } = await run(await readFile(join(DRILLS, name), "utf8"));

  const unmet = result.steps.filter(({ isMet }) => !isMet);
  const failed = result.requests.filter(({ error }) => error !== undefined);
  expect(unmet, `the first failed requests: ${JSON.stringify(failed.slice(0, 10))}`).toEqual([]);
  expect(exitCode).toBe(0);
});

if (IS_SOAK) {
  test("the loss of a region exceeds the RPO when images have single copies", async () => {
    const shipped = await readFile(join(DRILLS, "region-lost.yaml"), "utf8");

    const { exitCode, err, result } = await run(shipped.replace("minRegions: 2", "minRegions: 1"));

    expect(exitCode).toBe(1);
    expect(result.rpoMs).toBeGreaterThan(10_000);
    expect(err).toContain(`lost ${result.lost[0]?.image}`);
  });
}

test("`nothing lost` fails, and names the images, when their tags have arrived but their layers are gone", async () => {
  const { exitCode, err, result, html } = await run(`
name: <b>single copies</b>
topology: eu,us
policy: { replication: [{ match: "**", minRegions: 1 }] }
steps:
  - { load: 4/s }
  - { at: 1s, load: stop }
  - { expect: availability, atLeast: 100% }
  - { expect: convergence }
  - { kill: eu }
  - { expect: nothing lost, within: 100ms }
`);

  const pushedToEu = result.requests.filter(({ region }) => region === "eu").map(({ tag }) => `load/images:${tag}`);
  expect(exitCode).toBe(1);
  expect(result.steps.map(({ isMet }) => isMet)).toEqual([true, true, true, true, true, false]);
  expect(result.lost.map(({ image }) => image)).toEqual(pushedToEu);
  for (const text of [err, html]) expect(text).toContain(pushedToEu[0]);
  expect(html).toContain(`${pushedToEu.length} under replication rule 1 (**)`);
  expect(html).toContain("&lt;b&gt;single copies");
  expect(html).not.toMatch(/<b>|<script|src=|href=|NaN/);
});

test("pulls with no path to any holder are always shown, and count only with `countNoPath`", async () => {
  const { err, result, html } = await run(`
topology: eu,us
policy: { replication: [{ match: "**", minRegions: 1 }] }
steps:
  - { load: 4/s }
  - { at: 2s, load: stop }
  - { expect: availability, atLeast: 100% }
  - { expect: convergence }
  - { cut: eu --refuse }
  - { pulls: 10/s }
  - { after: 3s, pulls: stop }
  - { expect: availability, of: pulls, atLeast: 100% }
  - { expect: availability, of: pulls, atLeast: 100%, countNoPath: true }
  - { heal }
  - { expect: nothing lost }
`);

  const { push = [], pull = [] } = Object.groupBy(result.requests, ({ kind }) => kind);
  const count = pull.filter(({ tag, node }) => push.some((one) => one.tag === tag && one.node !== node)).length;
  expect(result.failures).toEqual([{ kind: "pull", cause: "no-path", count }]);
  expect(result.pulls).toMatchObject({ total: pull.length - count, failed: 0 });
  expect(result.steps.slice(-4, -2)).toMatchObject([
    { isMet: true, text: expect.stringContaining(`; ${count} more failed with no path`) },
    { isMet: false, text: expect.stringContaining(`of ${pull.length} pulls succeeded`) },
  ]);
  expect(err).toMatch(new RegExp(`^pull +${count} +no path to any holder$`, "m"));
  expect(html).toContain(`<td>${count}</td><td>no path to any holder</td>`);
  for (const text of [err, html]) expect(text).toContain(`not counted: ${count} failed pull`);
});

test("`from` counts what a region's clients saw while it was dead, apart from the requests at the nodes", async () => {
  const { exitCode, err, result, html } = await run(`
topology: eu,us
steps:
  - { kill: eu }
  - { load: 4/s }
  - { after: 500ms, load: stop }
  - { expect: availability, from: eu, atLeast: 100% }
  - { expect: rto, from: eu, atMost: 1h }
  - { expect: nothing lost }
  - { kill: us }
  - { load: 1/s, image: "prod/app:v*" }
  - { load: stop }
  - { expect: availability, atLeast: 100% }
  - { expect: availability, from: eu, atLeast: 100% }
  - { expect: rto, from: eu, atMost: 1h }
`);

  const verdicts = result.steps.filter(({ kind }) => kind === "expect");
  const [clients] = result.clients;
  expect([exitCode, verdicts.map(({ isMet }) => isMet)]).toEqual([1, [true, true, true, true, false, false]]);
  expect(verdicts.at(-1)?.text).toMatch(/^RTO from eu never/);
  expect(new Set(clients?.requests.map(({ from, node }) => `${from}: ${node}`))).toEqual(new Set(["eu: us-1", "eu: "]));
  expect(result.requests.filter(({ from }) => from !== undefined)).toEqual([]);
  expect(result.failures).toMatchObject([{ kind: "push", from: "eu", cause: "connection" }]);
  expect(err).toMatch(/^CLIENTS IN .*\neu .* never +us-1 \(\d+\)$/m);
  expect(html).toContain("<dt>RTO from eu</dt><dd>never</dd>");
  expect(err).toContain("still failing at the end: prod/app:v*");
  expect(html).not.toContain("NaN");
});

test("an expectation that has examined nothing is not met", async () => {
  const { exitCode, result } = await run(`
topology: eu,us
steps:
  - { expect: nothing lost }
  - { expect: rpo, atMost: 1h }
  - { expect: availability, from: us, atLeast: 0% }
  - { expect: rto, from: us, atMost: 1h }
  - { kill: us }
  - { load: 10/s }
  - { after: 1s, load: stop }
  - { expect: availability, in: eu us, atLeast: 100% }
  - { kill: eu }
  - { expect: rto, atMost: 1h }
`);

  expect(result.steps.flatMap(({ isMet, text }) => (isMet ? [] : text))).toEqual([
    "cannot check nothing lost: no push was acknowledged",
    "cannot check rpo: no push was acknowledged",
    "cannot check availability: there were no requests from us",
    "cannot check rto from us: no request followed a fault",
    "cannot check availability: there were no requests in us",
    "cannot check rto: no request was made during kill eu",
  ]);
  expect([exitCode, result.rtoMs]).toEqual([1, undefined]);
});

test("`rto` is not met when pulls were asked for, but there was no image to pull", async () => {
  const { result } = await run(`
topology: eu,us
steps:
  - { kill: eu }
  - { pulls: 4/s }
  - { load: 1/s }
  - { load: stop } # after the first image, which is never pulled
  - { expect: rto, from: eu, atMost: 1h }
`);

  expect(result.steps.at(-1)).toMatchObject({ isMet: false, text: "cannot check rto from eu: there were no pulls" });
});

test("the report of a drill without pushes and expectations claims nothing", async () => {
  const { exitCode, err, html } = await run("{ topology: eu, steps: [{ after: 10ms, load: stop }] }");

  expect(html).toContain("<dt>RPO</dt><dd>-</dd>");
  expect(html).toContain(">nothing checked</span>");
  expect([exitCode, err]).toEqual([0, expect.stringContaining("has no expect step")]);
});

test("a drill pushes the images that it names where the policy allows them, and says which rules they exercised", async () => {
  const { exitCode, err, result, html } = await run(`
topology: eu,us
policy:
  replication:
    - { match: "eu-only/**", regions: { us: never } }
    - { match: "ci/**", minRegions: 1 }
    - { match: "**", minRegions: 2 }
  immutable: [{ match: "prod/**", tags: "v*" }]
steps:
  - { load: 4/s, image: ["prod/app:v*", "eu-only/job-*:latest"] }
  - { after: 2s, load: stop }
  - { expect: availability, atLeast: 100% }
  - { expect: nothing lost }
`);

  const pushed = result.requests.map(({ repository, tag, region }) => `${repository}:${tag} ${region}`);
  expect(new Set(pushed.map((text) => text.replace(/\d+/, "*")))).toEqual(
    new Set(["prod/app:v* eu", "prod/app:v* us", "eu-only/job-*:latest eu"]),
  );
  const prod = pushed.filter((text) => text.startsWith("prod/")).length;
  expect([exitCode, result.rules]).toMatchObject([
    0,
    [
      { section: "replication", rule: { number: 1, match: "eu-only/**" }, images: pushed.length - prod },
      { section: "replication", rule: { number: 2, match: "ci/**" }, images: 0 },
      { section: "replication", rule: { number: 3, match: "**" }, images: prod },
      { section: "immutable", rule: { number: 1, match: "prod/**", tags: "v*" }, images: prod },
    ],
  ]);
  expect(err).toMatch(/^immutable rule 1 \(prod\/\*\*:v\*\) +\d+ +0 +0 +0ms$/m);
  for (const text of [err, html]) expect(text).toContain("the drill has not exercised replication rule 2 (ci/**)");
});
