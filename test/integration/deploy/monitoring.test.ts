import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";

import { METRICS } from "../../../shared/api/metrics.ts";
import { meridian } from "../../support/clients/cli-workspace.ts";
import { CHART } from "../../support/deploy/chart.ts";
import { PROJECT, run } from "../../support/deploy/programs.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const ALERT_TESTS = "deploy/monitoring/alerts.test.yaml";

const read = (file: string): string => readFileSync(join(PROJECT, file), "utf8");
const matches = (text: string, pattern: RegExp): readonly string[] => [...new Set(text.match(pattern))];
const alerts = read(`${CHART}/files/alerts.yaml`);
const dashboard = read(`${CHART}/files/dashboard.json`);
const queries = matches(dashboard, /(?<="expr": )"(?:[^"\\]|\\.)*"/g).map((json) => String(JSON.parse(json)));

const folder = await temporaryFolder();
const eu = await startConfiguredNode({ data: join(folder.path, "eu") });
await meridian(`push sample:hello ${eu.registry}/hello:v1`);
afterAll(async () => {
  await eu.stop();
  await folder.remove();
});

test("a node serves every metric that the dashboard and the alerts name", async () => {
  const page = await eu.metrics();
  const named = matches(dashboard + alerts, /\b(?:meridian|process|nodejs)_\w+/g);

  expect(named).toContain("meridian_replication_lag_seconds");
  expect(named.filter((name) => !page.includes(`# TYPE ${name} `) && !page.includes(`\n${name}{`))).toEqual([]);
  expect(page).toMatch(/^meridian_http_requests_total\{.*route="\/v2/m);
});

test("the dashboard selects and groups only by labels that its metrics have", () => {
  const unknown = queries.flatMap((query) => {
    const known = Object.entries(METRICS).flatMap(([name, { labels }]) => (query.includes(name) ? labels : []));
    const used = matches(query, /\w+(?==)|(?<=by \([\w, ]*)\w+/g);
    return used.filter((label) => !["instance", "le", ...known].includes(label)).map((label) => `${label} in ${query}`);
  });

  expect(queries).not.toEqual([]);
  expect(unknown).toEqual([]);
});

test("every alert has a test and a section in the manual", () => {
  const names = matches(alerts, /(?<=alert: )\w+/g);

  expect(matches(read(ALERT_TESTS), /(?<=alertname: )\w+/g)).toEqual(names);
  expect(matches(read("docs/reference/monitoring.md"), /(?<=### )Meridian\w+/g)).toEqual(names);
});

test("a stopped region counts as unreachable until its nodes are evicted", async () => {
  const series = 'meridian_region_reachable_nodes{source="eu",target="us"}';
  await using us = await startConfiguredNode({
    data: join(folder.path, "us"),
    node: "us-1",
    region: "us",
    join: [eu.peer],
  });
  await expect.poll(eu.metrics).toContain(`${series} 1`);

  await us.stop();
  await expect.poll(eu.metrics).toContain(`${series} 0`);
  await expect.poll(eu.metrics).toMatch(/^meridian_members\{status="(?:suspect|dead)"\} 1$/m);

  await meridian(`members evict us-1 --server ${eu.registry}`);
  await expect.poll(eu.metrics).not.toContain(series);
});

describe("promtool", needs("promtool"), () => {
  test("passes a node's metrics, which include the process gauges that end in _total", async () => {
    const input = await eu.metrics();

    expect(await run("promtool", ["check", "metrics"], { input })).toEqual({ stdout: "", stderr: "" });
    expect(matches(input, /^nodejs_active_\w+_total \d/gm)).toHaveLength(3);
  });

  test("passes the alerts' tests and the configuration that Compose gives Prometheus", async () => {
    const check = ["check", "config", "--syntax-only", "deploy/monitoring/prometheus.yaml"];

    expect((await run("promtool", ["test", "rules", ALERT_TESTS])).stdout).toContain("SUCCESS");
    expect((await run("promtool", check)).stdout).toContain("SUCCESS");
  });

  test("parses every query of the dashboard", async () => {
    const rules = queries.map((query, index) => ({
      record: `q${index}`,
      expr: query.replace("$__rate_interval", "1m"),
    }));
    const file = join(folder.path, "queries.yaml");
    await writeFile(file, JSON.stringify({ groups: [{ name: "dashboard", rules }] }));

    expect((await run("promtool", ["check", "rules", file])).stdout).toContain(`${queries.length} rules found`);
  });
});
