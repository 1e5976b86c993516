/** Scenarios that can run in an sandbox, by name. Options are JSON from `enter-sandbox.ts` or the command line. */
import { execFile } from "node:child_process";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";

import { type Ballast, BYTES, INODES } from "../harness/ballast.ts";
import type { Fault, FaultKind } from "../harness/oracle.ts";
import { PowerDisk } from "../harness/power-disk.ts";
import { meridian, toyStore } from "../harness/store-process.ts";
import { type CollectWhenFullReport, collectWhenFull } from "./collect-when-full.ts";
import { rot } from "./corruption.ts";
import { corruptBesidePeer } from "./corruption-beside-peer.ts";
import { type ExhaustionReport, exhaust, startTooSmall, type TooSmallReport } from "./exhaustion.ts";
import { failLateSyncs, loseSectors, turnReadOnly } from "./failing-disk.ts";
import { crowdOut, takeAllFiles } from "./few-files.ts";
import { cutFirstStarts, type FirstStartReport } from "./first-start.ts";
import { type CutReport, cutPower } from "./power-cut.ts";
import { SWEEP_FAULTS, type SweepFault, type SweepReport, sweep } from "./sweep.ts";

export type Options = {
  /** An empty folder to mount things in. */
  readonly place: string;
  readonly seed: string;
  readonly cycles: number;
  /** Change to the sources of a real node: a name in `bugs/torture-bugs.ts`. */
  readonly bug?: string;
  /** For `power-cut` and `kill`: makes blobs larger. */
  readonly moreBytes?: number;
  /** Fault of a toy store, and the kind of fault that the harness must find in it. */
  readonly fault: string;
  readonly kind?: FaultKind;
  /** For `collect-when-full`. */
  readonly isRestarted?: boolean;
  /** For `sweep`. */
  readonly faults?: readonly SweepFault[];
  /** For `sweep` and full disks: which share of the cases to run. */
  readonly part?: number;
  readonly parts?: number;
  /** For `rot` and `rot-beside-peer`. */
  readonly metadataInjections?: number;
  readonly blobInjections?: number;
};

const NO_INJECTIONS = { metadataInjections: 0, blobInjections: 0 } as const;

const run = promisify(execFile);

/** A little more than what the node keeps free for itself and its reserve. */
const TIGHT_DISK_MIB = 400;
const ONE_IMAGE_DISK_MIB = 600;
const SMALL_DISK_MIB = 32;
const FEW_INODES = 400;
/** More than the node keeps free for itself. The file is sparse. */
const DISK_MIB = 2048;

export const SCENARIOS: ReadonlyMap<string, (options: Options) => Promise<unknown>> = new Map<
  string,
  (options: Options) => Promise<unknown>
>([
  ["power-cut", async (options: Options) => await cutMeridian(options, "power")],
  ["kill", async (options: Options) => await cutMeridian(options, "kill")],
  ["toy", async (options: Options) => await cutToy(options, "power")],
  ["kill-toy", async (options: Options) => await cutToy(options, "kill")],
  ["rot", async (options: Options) => await rot({ ...NO_INJECTIONS, ...options })],
  ["full-ext4", async (options: Options) => await exhaustExt4(options, BYTES)],
  [
    "full-tmpfs",
    async (options: Options) =>
      await onTmpfs(options.place, TIGHT_DISK_MIB, async () => await exhaust(options.place, BYTES, options)),
  ],
  ["collect-when-full", async (options: Options) => await collectOnTmpfs(options)],
  ["small-ext4", async ({ place }: Options) => await startOnSmallExt4(place)],
  [
    "small-tmpfs",
    async ({ place }: Options) => await onTmpfs(place, SMALL_DISK_MIB, async () => await startTooSmall(place)),
  ],
  ["no-inodes", async (options: Options) => await exhaustExt4(options, INODES)],
  ["late-sync", async ({ place }: Options) => await failLateSyncs(join(place, "disk"))],
  ["read-only", async ({ place }: Options) => await turnReadOnly(join(place, "disk"))],
  ["lost-sectors", async ({ place }: Options) => await loseSectors(join(place, "disk"))],
  ["few-files", async ({ place }: Options) => await crowdOut(place)],
  ["no-files", async ({ place }: Options) => await takeAllFiles(place)],
  ["rot-beside-peer", async (options: Options) => await corruptBesidePeer({ ...NO_INJECTIONS, ...options })],
  ["first-starts", async (options: Options) => await cutNewNodes(options)],
  ["sweep", async (options: Options) => await sweepMeridian(options)],
]);

async function cutMeridian(
  { place, seed, cycles, bug, moreBytes }: Options,
  disaster: "power" | "kill",
): Promise<CutReport> {
  const disk = await PowerDisk.create(join(place, "power"), { sizeMiB: DISK_MIB });
  const start = meridian(bug === undefined ? {} : { bug });
  const report = await cutPower({ start, disk, seed, moreBytes, disaster, isWanted: (done) => done < cycles });
  await disk.destroy();
  return report;
}

async function cutNewNodes({ place, seed, cycles }: Options): Promise<FirstStartReport> {
  const disk = await PowerDisk.create(join(place, "power"), { sizeMiB: DISK_MIB });
  const report = await cutFirstStarts(meridian(), disk, { seed, cycles });
  await disk.destroy();
  return report;
}

/** Runs the power-cut loop on a toy store until a fault of `kind` is found, and for at most `cycles`. */
async function cutToy({ place, seed, cycles, fault, kind }: Options, disaster: "power" | "kill"): Promise<CutReport> {
  const disk = await PowerDisk.create(join(place, "power"), { sizeMiB: DISK_MIB });
  const isWanted = (done: number, faults: readonly Fault[]): boolean =>
    done < cycles && !faults.some((found) => found.kind === kind);
  const report = await cutPower({ start: toyStore(fault), disk, seed, disaster, isWanted });
  await disk.destroy();
  return report;
}

async function sweepMeridian({ place, faults = SWEEP_FAULTS, part = 0, parts = 1 }: Options): Promise<SweepReport> {
  const disk = await PowerDisk.create(join(place, "power"), { sizeMiB: DISK_MIB });
  const report = await sweep({ disk, place: join(place, "recording"), faults, part, parts });
  await disk.destroy();
  return report;
}

async function exhaustExt4({ place, ...share }: Options, ballast: Ballast): Promise<ExhaustionReport> {
  const disk = await PowerDisk.create(join(place, "disk"), { sizeMiB: TIGHT_DISK_MIB, inodes: FEW_INODES });
  const report = await exhaust(disk.path, ballast, share);
  await disk.destroy();
  return report;
}

async function collectOnTmpfs({ place, isRestarted = false }: Options): Promise<CollectWhenFullReport> {
  const folder = join(place, "eu-1");
  await mkdir(folder);
  return await onTmpfs(folder, ONE_IMAGE_DISK_MIB, async () => await collectWhenFull(place, isRestarted));
}

async function startOnSmallExt4(place: string): Promise<TooSmallReport> {
  const disk = await PowerDisk.create(join(place, "disk"), { sizeMiB: SMALL_DISK_MIB });
  const report = await startTooSmall(disk.path);
  await disk.destroy();
  return report;
}

/** Runs `task` on a tmpfs: a file system without a journal, whose space is memory. */
async function onTmpfs<Report>(place: string, sizeMiB: number, task: () => Promise<Report>): Promise<Report> {
  await run("mount", ["-t", "tmpfs", "-o", `size=${sizeMiB}m,mode=700`, "tmpfs", place]);
  const report = await task();
  await run("umount", [place]);
  return report;
}
