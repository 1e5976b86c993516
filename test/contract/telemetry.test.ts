import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";

import { SimTelemetry } from "../../cluster-sim/ports/sim-telemetry.ts";
import { SystemTimers } from "../../nodes/platform/system/system-timers.ts";
import { createLog } from "../../nodes/platform/telemetry/log.ts";
import { Metrics } from "../../nodes/platform/telemetry/metrics.ts";
import { telemetryOf } from "../../nodes/platform/telemetry/telemetry.ts";
import { METRICS, NO_LABELS } from "../../shared/api/metrics.ts";
import { type TelemetryUnderTest, telemetryContract } from "./telemetry-contract.ts";

function makeReal(): TelemetryUnderTest {
  const lines: string[] = [];
  const metrics = new Metrics();
  return {
    telemetry: telemetryOf(createLog({ level: "debug", write: (line) => lines.push(line) }), metrics),
    read: async (metric, labels) => valueIn((await metrics.render()).body, metric, labels),
    events: () => lines.map(eventIn),
    dispose: () => metrics.close(),
  };
}

function makeSimulated(): TelemetryUnderTest {
  const telemetry = new SimTelemetry();
  return {
    telemetry,
    read: async (metric, labels) => await Promise.resolve(telemetry.read(metric, labels)),
    events: () => telemetry.logs.map(({ event }) => event),
    dispose: () => undefined,
  };
}

telemetryContract("the log and the metrics page", makeReal);
telemetryContract("the simulated telemetry", makeSimulated);

test("a metric with wrong labels or values is logged instead of causing an error", () => {
  const { telemetry, events, dispose } = makeReal();

  telemetry.count("meridian_blob_source_total", { sauce: "local" });
  telemetry.observe("meridian_kv_commit_duration_seconds", {}, Number.NaN);

  expect(events()).toEqual([
    "a metric was recorded with a wrong value or wrong labels",
    "a metric was recorded with a wrong value or wrong labels",
  ]);
  dispose();
});

test("a known series of a counter refuses wrong labels and values too, and adds each increment once", async () => {
  const { telemetry, read, events, dispose } = makeReal();
  const [metric, labels] = ["meridian_blob_source_total", { source: "local" }] as const;

  for (const amount of [1, 2, -1, Number.NaN, Number.POSITIVE_INFINITY, 0]) telemetry.count(metric, labels, amount);
  telemetry.count(metric, { ...labels, unknown: "label" });
  const first = await read(metric, labels);
  telemetry.count(metric, labels, 4);

  expect([first, await read(metric, labels), await read(metric, labels)]).toEqual([3, 7, 7]);
  expect(events()).toHaveLength(4);
  dispose();
});

test("a gauge that is set often shows its last value, whenever it is read", async () => {
  const { telemetry, read, dispose } = makeReal();

  for (const level of [3, 5, 4]) telemetry.set("meridian_uploads_in_progress", NO_LABELS, level);
  expect(await read("meridian_uploads_in_progress", {})).toBe(4);
  telemetry.set("meridian_uploads_in_progress", NO_LABELS, 0);

  expect(await read("meridian_uploads_in_progress", {})).toBe(0);
  dispose();
});

test("a gauge that is set to undefined disappears from the metrics page", async () => {
  const metrics = new Metrics();

  metrics.set("meridian_clock_offset_seconds", { peer: "us-1" }, 3);
  metrics.set("meridian_clock_offset_seconds", { peer: "us-1" }, undefined);

  expect((await metrics.render()).body).not.toContain("us-1");
  metrics.close();
});

test("a gauge that was set to undefined can be set again, also by the same frozen labels", async () => {
  const metrics = new Metrics();
  const labels = Object.freeze({ peer: "us-1" });

  for (const value of [3, undefined, 4]) metrics.set("meridian_clock_offset_seconds", labels, value);

  expect((await metrics.render()).body).toContain('meridian_clock_offset_seconds{peer="us-1"} 4\n');
  metrics.close();
});

test("the simulated telemetry requires the labels of the table", () => {
  const telemetry = new SimTelemetry();

  expect(() => telemetry.count("meridian_blob_source_total", {})).toThrow("has the labels [source]");
  expect(() => telemetry.set("meridian_fenced", { node: "eu-1" }, 1)).toThrow("and not [node]");
});

test("the metrics page describes every metric of the table, and the process metrics of Node", async () => {
  const metrics = new Metrics();

  const { contentType, body } = await metrics.render();

  expect(contentType).toBe("text/plain; version=0.0.4; charset=utf-8");
  for (const [name, { type, help }] of Object.entries(METRICS)) {
    expect(body).toContain(`# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`);
  }
  for (const name of ["process_cpu_seconds_total", "process_resident_memory_bytes", "nodejs_gc_duration_seconds"]) {
    expect(body).toContain(`# TYPE ${name} `);
  }
  metrics.close();
});

test("the lag of the event loop shows the longest recent pause, and is reset when it is read", async () => {
  const metrics = new Metrics();
  const metric = "meridian_event_loop_lag_seconds";
  const lagAfter = async (pauseMs: number): Promise<number> => {
    await turnsOfTheLoop(30);
    pauseFor(pauseMs);
    await turnsOfTheLoop(30);
    return valueIn((await metrics.render()).body, metric, {});
  };

  await expect.poll(async () => await lagAfter(120)).toBeGreaterThan(0.08);
  // The best of a few, because the machine makes pauses of its own.
  expect(Math.min(await lagAfter(0), await lagAfter(0), await lagAfter(0))).toBeLessThan(0.08);
  metrics.close();
});

/** Long enough for the event loop to be sampled. */
async function turnsOfTheLoop(durationMs: number): Promise<void> {
  await new SystemTimers().sleep(durationMs);
}

function pauseFor(durationMs: number): void {
  const end = performance.now() + durationMs;
  while (performance.now() < end);
}

function eventIn(line: string): string {
  const value: unknown = JSON.parse(line);
  return typeof value === "object" && value !== null && "event" in value ? String(value.event) : "";
}

/** Reads a value from a page in the text format; for a histogram, its count. */
function valueIn(page: string, metric: string, labels: { readonly [label: string]: string }): number {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}="${value}"`);
  const series = pairs.length === 0 ? "" : `{${pairs.join(",")}}`;
  const isHistogram = page.includes(`# TYPE ${metric} histogram`);
  const line = page
    .split("\n")
    .find((candidate) => candidate.startsWith(`${metric}${isHistogram ? "_count" : ""}${series} `));
  return Number(line?.split(" ").at(-1) ?? "0");
}

test("a scrape does not abort a process in which a node that was never scraped has just been collected", () => {
  const script = `
    import { setTimeout as delay } from "node:timers/promises";
    import { Metrics } from ${JSON.stringify(new URL("../../nodes/platform/telemetry/metrics.ts", import.meta.url).href)};
    const scraped = new Metrics();
    await scraped.render();
    new Metrics().close();
    await delay(0);
    gc();
    console.log((await scraped.render()).body);`;

  const { status, stdout } = spawnSync(process.execPath, ["--expose-gc", "--input-type=module", "-e", script]);

  expect(status).toBe(0);
  expect(stdout.toString()).toMatch(/^nodejs_active_handles_total \d/m);
});
