/** Whole drills, each with its report: those that fail, show nothing or end early. `objectives.test.ts` has the plain case. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { Front } from "../../../../cluster-sim/lab/front/front.ts";
import { htmlOf } from "../../../../nodes/cli/drill/report/html.ts";
import { launchBrowser } from "../../../support/clients/browser.ts";
import type { TypedIn } from "../../../support/clients/cli-session.ts";
import { type DrilledCluster, parseReport, startDrilledCluster } from "../../../support/drilled-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { reservedPort } from "../../../support/reserved-port.ts";
import { needs } from "../../../support/runner/requirements.ts";
import { HOST } from "../../../support/test-node.ts";

const DRAINED = "every node of eu is drained";

let cluster: DrilledCluster;

beforeAll(async () => {
  cluster = await startDrilledCluster();
});

beforeEach(async () => await cluster.untilSettled());

afterAll(async () => await cluster[Symbol.asyncDispose]());

/** Starts a drill. `printed` resolves when it has printed `words`, and rejects if it ends without. */
function start(options: string, typed: TypedIn = {}) {
  let [text, hasEnded] = ["", false];
  const onErr = (more: string): void => void (text += more);
  const ended = cluster.drill(`--yes ${options}`, { ...typed, onErr }).finally(() => (hasEnded = true));
  const printed = async (words: string): Promise<void> => {
    await eventually(async () => hasEnded || text.includes(words));
    expect(text).toContain(words);
  };
  return { ended, printed };
}

async function failureKinds(): Promise<readonly string[]> {
  return (await cluster.report()).failures.map(({ kind }) => kind);
}

test("the progress lines are in time order, even if the clients move before a node has confirmed the drain", async () => {
  let held: Socket | undefined;
  const port = await reservedPort();
  const proxy = createServer((near) => {
    const far = connect(cluster.nodes.us.port, HOST);
    for (const socket of [near, far]) socket.on("error", () => undefined);
    near.pipe(far).pipe(near);
    near.on("data", (request) => {
      if (!request.toString().startsWith("POST /api/v1/drills ")) return;
      near.cork();
      held = near;
    });
  }).listen(port, HOST);
  onTestFinished(() => void proxy.close());
  await once(proxy, "listening");
  const onErr = (text: string): void => {
    if (/^ *[\d.]+m?s {2}.*us-1/.test(text)) held?.uncork();
  };

  const { err } = await cluster.drill(`--yes --for 0s --through ${cluster.through()}`, {
    environment: { MERIDIAN_SERVER: `${HOST}:${port}` },
    onErr,
  });

  const timesMs = Array.from(err.matchAll(/^ *([\d.]+)(m?)s {2}/gm), ([, time, milli]) =>
    milli === "" ? 1000 * Number(time) : Number(time),
  );
  expect(err).toMatch(/s {2}.*us-1[^]*s {2}draining eu-1/);
  expect(timesMs, err).toEqual(timesMs.toSorted((left, right) => left - right));
});

test("an image that only eu holds fails the drill, and the probe's own does not count", async () => {
  const { exitCode, err } = await cluster.drill(`--yes --for 8s --images ** --through ${cluster.through()}`);

  expect([exitCode, err]).toEqual([1, expect.stringContaining("1 image would not survive the loss of eu: ci/job:1\n")]);
  expect([await failureKinds(), await cluster.lastEnd()]).toEqual([["images-lost"], "failed"]);
  const { check, loss } = await cluster.report();
  expect(check).toMatchObject({ selected: 2, read: { ...loss.reads, images: 1 } });
});

test("without --through the report has no RTO, and says that clients were not tested", async () => {
  const { exitCode, out } = await cluster.drill("--yes --for 0s --format json");

  const report = await cluster.report();
  expect([exitCode, JSON.parse(out), await cluster.isGreen("eu")]).toEqual([0, report, true]);
  expect(report.rto).toEqual({ of: "planned failover" });
  expect(report.notTested).toContainEqual(expect.stringMatching(/^Clients: /));
});

test("a drill does not pass, and drains nothing, if its clients never were in the region", async () => {
  const { exitCode, err } = await cluster.drill(`--yes --through ${cluster.through("us")}`);

  expect([exitCode, await failureKinds()]).toEqual([1, ["clients-elsewhere"]]);
  expect(err).toContain("they reached us-1");
  expect(err).not.toContain("draining");
});

test("a drill does not pass if its clients never leave the region", async () => {
  const { exitCode } = await cluster.drill(`--yes --for 4s --through ${cluster.addressOf("eu")}/probe`);

  expect([exitCode, await failureKinds()]).toEqual([1, ["clients-stayed"]]);
});

test("the drain ends early if the clients are served nowhere", async () => {
  const [eu, us] = [cluster.addressOf("eu"), cluster.addressOf("us")];
  const port = await reservedPort();
  await using firewall = createServer((socket) => void socket.destroy()).listen(port, HOST);
  await once(firewall, "listening");
  const front = await Front.open({
    nodes: [
      { name: "eu-1", region: "eu", registry: eu, ops: eu },
      { name: "us-1", region: "us", registry: `${HOST}:${port}`, ops: us },
    ],
    roundTrips: {},
    ports: [],
    checkIntervalMs: 200,
  });
  onTestFinished(async () => await front.close());
  const through = `${front.status().find(({ region }) => region === "eu")?.address}/blocked`;

  const { exitCode, err } = await cluster.drill(`--yes --for 25s --through ${through}`);

  expect([exitCode, (await cluster.report()).result, await cluster.isGreen("eu")], err).toEqual([1, "stopped", true]);
  expect(await failureKinds()).toEqual(["clients-unserved", "requests-failed"]);
  expect(await cluster.run("repos")).not.toContain("blocked");
});

test("a drill does not pass if a node of the region cannot say which images it has", async () => {
  onTestFinished(async () => await cluster.nodes.eu.restart());
  await cluster.nodes.eu.stop();
  const environment = { MERIDIAN_SERVER: cluster.addressOf("us") };
  const plan = await cluster.drill("--dry-run", { environment });

  await cluster.drill("--yes --for 0s", { environment });

  expect([plan.exitCode, await failureKinds()]).toEqual([8, ["not-drained", "images-unchecked"]]);
});

test("Ctrl-C undrains, removes the probe's image, and writes a report; meanwhile no other drill begins", async () => {
  const interrupt = new AbortController();
  const { ended, printed } = start(`--through ${cluster.through()}`, { signal: interrupt.signal });
  await printed(DRAINED);
  const second = await cluster.drill("--yes");

  interrupt.abort();

  expect([(await ended).exitCode, await cluster.isGreen("eu")]).toEqual([130, true]);
  expect([second.exitCode, second.err]).toEqual([5, expect.stringContaining("is running a drill of eu")]);
  expect(await cluster.report()).toMatchObject({ result: "stopped", failures: [{ kind: "interrupted" }] });
  expect(await cluster.lastEnd()).toBe("cancelled");
  expect(await cluster.run("repos")).not.toContain("probe");
});

test("an undrain ends the drill, and the report says so", async () => {
  const { ended, printed } = start("--for 5m");
  await printed(DRAINED);

  await cluster.run("members undrain eu-1");

  expect(await ended).toMatchObject({ exitCode: 1, err: expect.stringContaining("undrained eu-1") });
  expect(await cluster.report()).toMatchObject({ result: "stopped", failures: [{ kind: "undrained" }] });
});

test("the drill ends when the survivors die", async () => {
  const { ended, printed } = start("--for 5m");
  await printed(DRAINED);
  const survivors = [cluster.nodes.us, cluster.nodes.ap];
  onTestFinished(async () => {
    await Promise.all(survivors.map(async (node) => await node.restart()));
  });

  await Promise.all(survivors.map(async (node) => await node.stop()));

  expect([(await ended).exitCode, await cluster.isGreen("eu")]).toEqual([1, true]);
  expect(await cluster.report()).toMatchObject({ result: "stopped", failures: [{ kind: "unhealthy" }] });
});

test("the drill goes on through another node when the one that was --server dies", async () => {
  const { ended, printed } = start("--for 15s", { environment: { MERIDIAN_SERVER: cluster.addressOf("us") } });
  await printed("failed the check");
  onTestFinished(async () => await cluster.nodes.us.restart());

  await cluster.nodes.us.stop();

  expect(await ended).toMatchObject({ exitCode: 0, err: expect.stringContaining("the drill goes on through ap-1") });
  expect(await cluster.isGreen("eu")).toBe(true);
});

test("it also goes on when --server was a node of the drained region, and dies", async () => {
  const { ended, printed } = start("--for 15s");
  await printed(DRAINED);
  onTestFinished(async () => await cluster.nodes.eu.restart());

  await cluster.nodes.eu.stop();

  const { exitCode, err } = await ended;
  expect([exitCode, await cluster.lastEnd()], err).toEqual([0, "passed"]);
  expect((await cluster.report()).warnings).toContain("eu-1 did not answer for a part of the drain");
});

test("--observe drains nothing, and measures the stop of the region that --server is in", async () => {
  const { ended, printed } = start(`--observe --for 12s --through ${cluster.through()}`);
  await printed("failed the check");
  const wasGreen = await cluster.isGreen("eu");
  onTestFinished(async () => await cluster.nodes.eu.restart());

  await cluster.nodes.eu.stop();

  const { exitCode, err } = await ended;
  const report = await cluster.report();
  expect([wasGreen, exitCode], err).toEqual([true, 0]);
  expect(report.rto).toEqual({ of: "observed outage", ms: expect.any(Number) });
  expect(report.notTested).toContain("The return of the clients to eu.");
  expect(report.notTested.join("\n")).not.toMatch(/A crash|A stop/);
});

test(
  "the page loads nothing, shows names as text, and fits a phone and a sheet of paper",
  needs("chromium"),
  async () => {
    await cluster.drill(`--yes --for 0s --images ** --through ${cluster.through()}`);
    const report = await cluster.report();
    const name = `<img src="http://127.0.0.1:1/">${"long".repeat(40)}`;
    const hostile = JSON.stringify(report).replaceAll(
      /\b(?:eu-1|anonymous|drilled|ci\/job)\b/g,
      JSON.stringify(name).slice(1, -1),
    );
    await using browser = await launchBrowser();
    const page = await browser.newPage();

    await page.setContent(htmlOf({ ...parseReport(hostile), region: name }));

    expect(await page.locator("img, script, link, [src], [href]").count()).toBe(0);
    expect(await page.locator("h1").textContent()).toContain(name);
    for (const [media, width] of [
      ["screen", 390],
      ["print", 700],
    ] as const) {
      await page.emulateMedia({ media });
      await page.setViewportSize({ width, height: 800 });
      expect(await page.evaluate("document.documentElement.scrollWidth"), media).toBe(width);
    }
  },
);
