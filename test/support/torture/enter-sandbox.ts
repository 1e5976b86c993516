/** Runs scenarios for the tests, and returns their reports. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";

import { temporaryFolder } from "../temporary-folder.ts";
import type { CollectWhenFullReport } from "./scenarios/collect-when-full.ts";
import type { CorruptionReport } from "./scenarios/corruption.ts";
import type { PeerCorruptionReport } from "./scenarios/corruption-beside-peer.ts";
import type { ExhaustionReport, TooSmallReport } from "./scenarios/exhaustion.ts";
import type { FailingDiskReport } from "./scenarios/failing-disk.ts";
import type { FewFilesReport, NoFilesReport } from "./scenarios/few-files.ts";
import type { FirstStartReport } from "./scenarios/first-start.ts";
import type { CutReport } from "./scenarios/power-cut.ts";
import type { SweepReport } from "./scenarios/sweep.ts";

const SANDBOX = fileURLToPath(new URL("./sandbox.ts", import.meta.url));
const COMPILED = fileURLToPath(new URL("../../../.cache/compiled", import.meta.url));

/**
 * Command that gives the sandbox its own namespaces: for mounts, because a container engine would otherwise copy them and
 * keep them; for processes, because all of them then end with the sandbox.
 */
const [PROGRAM, ...NAMESPACES] = [
  "unshare",
  "--mount",
  "--propagation",
  "private",
  "--pid",
  "--mount-proc",
  "--fork",
  "--kill-child",
];

type Given = Readonly<Record<string, unknown>>;

/** The scenarios of `scenarios.ts`, with the type of each report. */
export const inSandbox = {
  /** A run of the power-cut loop, or of its control. */
  cuts: async (scenario: "power-cut" | "kill" | "toy" | "kill-toy", options: Given) =>
    await reportOf<CutReport>(scenario, options),
  firstStarts: async (options: Given) => await reportOf<FirstStartReport>("first-starts", options),
  sweep: async (options: Given) => await reportOf<SweepReport>("sweep", options),
  rot: async (options: Given) => await reportOf<CorruptionReport>("rot", options),
  corruptBesidePeer: async (options: Given) => await reportOf<PeerCorruptionReport>("rot-beside-peer", options),
  exhaustion: async (scenario: "full-ext4" | "full-tmpfs" | "no-inodes", options: Given = {}) =>
    await reportOf<ExhaustionReport>(scenario, options),
  collectWhenFull: async (options: Given) => await reportOf<CollectWhenFullReport>("collect-when-full", options),
  tooSmall: async (scenario: "small-ext4" | "small-tmpfs") => await reportOf<TooSmallReport>(scenario),
  failingDisk: async (scenario: "late-sync" | "read-only" | "lost-sectors") =>
    await reportOf<FailingDiskReport>(scenario),
  fewFiles: async () => await reportOf<FewFilesReport>("few-files"),
  noFiles: async () => await reportOf<NoFilesReport>("no-files"),
} as const;

async function reportOf<Report>(scenario: string, options: Given = {}): Promise<Report> {
  const report: Report = JSON.parse(await runInSandbox(scenario, options));
  return report;
}

/** Returns the report of `scenario` as JSON. @throws with the end of its standard error when it fails. */
async function runInSandbox(scenario: string, options: Given): Promise<string> {
  const { path: place, remove } = await temporaryFolder();
  try {
    const child = spawn(
      PROGRAM,
      [
        ...NAMESPACES,
        process.execPath,
        "--disable-warning=ExperimentalWarning",
        SANDBOX,
        scenario,
        JSON.stringify({ ...options, place }),
      ],
      { env: { ...process.env, NODE_COMPILE_CACHE: COMPILED }, stdio: ["pipe", "pipe", "pipe"] },
    );
    const exited = once(child, "exit");
    const [report, words] = await Promise.all([text(child.stdout), text(child.stderr), exited]);
    if (child.exitCode !== 0) throw new Error(`the scenario ${scenario} failed: ${words.slice(-4_000)}`);
    return report;
  } finally {
    await remove();
  }
}
