/**
 * Times every command and every `GET` of the API at two sizes. All clusters run at once and take turns, so that the
 * ratios are paired. Processor time is that of both nodes and of the command, and holds on a busy machine too.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { formatTable } from "../../../nodes/cli/terminal/table.ts";
import { formatHostPort } from "../../../shared/host-port.ts";
import { type } from "../../support/clients/cli-session.ts";
import { TestAuthority } from "../../support/fixtures/certificates.ts";
import { OWN, OWN_VERSIONS, pause, type ServerPool, withServerPool } from "../harness/contestants.ts";
import { childrenSeconds } from "../harness/processes.ts";
import { atMost, type Judgement, medianOf } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";
import { FIRST_PASSES_MS } from "../scale/stores.ts";
import { CALLS, type Call, EXCUSES } from "./calls.ts";
import { commandNames, expectCovered, routeNames } from "./coverage.ts";
import { type Setting, TimedCluster } from "./timed-cluster.ts";

/** By how much a call may outgrow its job before that is more than noise. */
const GROWTH_SLACK = { factor: 1.5, cpuMs: 25 };

type Subject = { readonly version: string; readonly images: number; readonly cluster: TimedCluster };
type Time = { readonly ms: number; readonly cpuMs: number };
/** `times` has the medians, in the order of the subjects. */
type Row = { readonly call: Call; readonly times: readonly Time[] };

export async function measureInterfaces(): Promise<readonly Judgement[]> {
  const [small = 0, large = small] = (process.env["SIZES"] ?? "1000,10000").split(",").map(Number);
  const [calls, rounds] = [chosenCalls(), positive("ROUNDS", 3)];
  return await withServerPool(async (pool) => {
    const subjects = await startSubjects(await settingOf(pool), [...new Set([small, large])]);
    const rows: Row[] = [];
    const failed: string[] = [];
    for (const call of calls) {
      try {
        const times = await timeCall(call, subjects, rounds);
        rows.push({ call, times });
        console.error(`${nameOf(call)}: ${times.map(({ cpuMs }) => cpuMs.toFixed(0)).join(", ")} CPU ms`);
      } catch (cause) {
        console.log(`${nameOf(call)} fails: ${String(cause)}`);
        failed.push(nameOf(call));
      }
    }

    console.log(tableOf(subjects, rows));
    for (const [name, excuse] of Object.entries(EXCUSES)) console.log(`not timed: ${name}: ${excuse}`);
    if (failed.length > 0) throw new Error(`these calls have failed: ${failed.join("; ")}`);
    const outgrown = small === large ? [] : rows.filter((row) => outgrowsJob(row, large / small));
    for (const { call } of outgrown) console.log(`grows faster than its job: ${nameOf(call)}`);
    return [atMost("interfaces that grow faster than their job", outgrown.length, 0)];
  });
}

function chosenCalls(): readonly Call[] {
  const beginnings = process.env["CALLS"]?.split(",") ?? [""];
  const unknown = beginnings.find((one) => !CALLS.some(({ text }) => text.startsWith(one)));
  if (unknown !== undefined) throw new Error(`CALLS: no call begins with \`${unknown}\``);
  return CALLS.filter(({ text }) => beginnings.some((one) => text.startsWith(one)));
}

/** Checks the list of calls first, because filling the stores takes minutes. */
async function settingOf(pool: ServerPool): Promise<Setting> {
  const upstream = await pool.startNode("upstream");
  const host = formatHostPort(upstream.address);
  const openApi = await (await fetch(`http://${host}/api/v1/openapi.json`)).text();
  const timed = CALLS.map(({ text }) => text);
  expectCovered([...(await commandNames()), ...routeNames(openApi)], timed, Object.keys(EXCUSES));

  const { exitCode, err } = await type(["push", "sample:base", `${host}/library/base:v1`]);
  if (exitCode !== 0) throw new Error(err);
  return { pool, upstream, authority: await TestAuthority.create(pool.folder) };
}

/** Returns this checkout's clusters first, each version by size. */
async function startSubjects(setting: Setting, sizes: readonly number[]): Promise<readonly Subject[]> {
  const stores = process.env["STORES"] ?? setting.pool.folder;
  const storeOf = (images: number): string => join(stores, `interfaces-${images}`);
  await mkdir(stores, { recursive: true });
  // The older program writes the stores, which both can then open.
  for (const images of sizes) await TimedCluster.prepare(setting, OWN_VERSIONS.at(-1) ?? OWN, storeOf(images), images);
  const wanted = OWN_VERSIONS.flatMap((version) => sizes.map((images) => ({ version, images })));
  const subjects = await Array.fromAsync(wanted, async ({ version, images }) => {
    const cluster = await TimedCluster.startOnCopy(setting, `${version}-${images}`, storeOf(images), images);
    return { version, images, cluster };
  });
  await pause(FIRST_PASSES_MS);
  return subjects;
}

async function timeCall(call: Call, subjects: readonly Subject[], rounds: number): Promise<readonly Time[]> {
  const samples = subjects.map(({ cluster }) => ({ cluster, times: new Array<Time>() }));
  await Promise.all(samples.map(async ({ cluster }) => await cluster.untilIdle()));
  for (let round = 0; round < rounds; round += 1) {
    for (const { cluster, times } of round % 2 === 0 ? samples : samples.toReversed()) {
      times.push(await timeOnce(call, cluster));
    }
  }
  return samples.map(({ times }) => ({
    ms: medianOf(times.map(({ ms }) => ms)),
    cpuMs: medianOf(times.map(({ cpuMs }) => cpuMs)),
  }));
}

async function timeOnce(call: Call, cluster: TimedCluster): Promise<Time> {
  const runAll = async (texts: readonly string[] = []): Promise<void> => {
    for (const text of texts) await cluster.run({ text });
    if (texts.length > 0) await cluster.untilIdle();
  };
  const usedMs = async (): Promise<number> => (await cluster.cpuMs()) + 1000 * (await childrenSeconds());
  await cluster.beginRound();
  await runAll(call.before);
  const [usedBefore, startedMs] = [await usedMs(), performance.now()];
  await cluster.run(call);
  const time = { ms: performance.now() - startedMs, cpuMs: (await usedMs()) - usedBefore };
  await runAll(call.after);
  return time;
}

function outgrowsJob({ call, times: [small, large] }: Row, sizeRatio: number): boolean {
  const expectedMs = (small?.cpuMs ?? 0) * (call.isLinear === true ? sizeRatio : 1);
  return (large?.cpuMs ?? 0) > expectedMs * GROWTH_SLACK.factor + GROWTH_SLACK.cpuMs;
}

function nameOf({ text, as: caller }: Call): string {
  return caller === undefined ? text : `${text} (${caller})`;
}

/** Compares the sizes and, with another program, that one with this checkout at the larger size. */
function tableOf(subjects: readonly Subject[], rows: readonly Row[]): string {
  const larger = subjects.findLastIndex(({ version }) => version === OWN);
  const titles = subjects.map(({ version, images }) => (version === OWN ? `${images}` : `other ${images}`));
  const ratios = [
    { title: "ratio", over: larger, under: 0 },
    { title: "other/own", over: subjects.length - 1, under: larger },
  ].filter(({ over, under }) => over !== under);
  const headerOf = (unit: string): readonly string[] => [
    ...titles.map((title) => `${unit} ${title}`),
    ...ratios.map(({ title }) => title),
  ];
  const cellsOf = (values: readonly number[]): readonly string[] => [
    ...values.map((value) => value.toFixed(0)),
    ...ratios.map(({ over, under }) => ((values[over] ?? 0) / (values[under] ?? 0)).toFixed(2)),
  ];
  return formatTable(
    [...headerOf("ms"), ...headerOf("CPU ms"), "job", "call"],
    rows.map(({ call, times }) => [
      ...cellsOf(times.map(({ ms }) => ms)),
      ...cellsOf(times.map(({ cpuMs }) => cpuMs)),
      call.isLinear === true ? "linear" : "fixed",
      nameOf(call),
    ]),
  );
}
