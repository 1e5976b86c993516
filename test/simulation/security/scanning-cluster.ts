/** Simulated nodes whose scanner takes simulated time, reads every layer, and finds what its database lists. */

import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import type { Tunables } from "../../../nodes/node.ts";
import type { ImageScan, SbomScan, ScannedImage, Scanner } from "../../../nodes/ports/scanner.ts";
import type { ScanGap, ScanJson } from "../../../shared/api/scans.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import type { Content } from "../../support/fixtures/oci-fixtures.ts";
import { alpineWithMusl } from "../../support/security/trivy-data.ts";
import { type Member, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";

export const REPO = parseRepositoryName("prod/app");
export const SCAN_MS = 2_000;

export class SimScanner implements Scanner {
  /** Each entry makes the database newer. */
  readonly advisories = ["CVE-2099-1"];
  readonly read: Digest[] = [];
  readonly gaps: ScanGap[] = [];
  severity = "HIGH";
  /** By ID, the fields of a finding in Trivy's report that differ. `null` withdraws it. */
  readonly #revised = new Map<string, object | null>();
  #revisions = 0;
  refreshMs = 0;
  rescanMs = 0;
  hasDatabase = true;
  storedMs: number | undefined;
  updatesDatabase = false;
  isBroken = false;
  readonly #timers: SimTimers;

  constructor(timers: SimTimers) {
    this.#timers = timers;
  }

  /** Makes a newer database. */
  publish(id: string, fields: { Severity?: string; FixedVersion?: string } | null = {}): void {
    if (!this.advisories.includes(id)) this.advisories.push(id);
    this.#revised.set(id, fields);
    this.#revisions += 1;
  }

  async refreshDatabase(signal: AbortSignal): Promise<number> {
    await this.#timers.sleep(this.refreshMs, signal);
    if (!this.hasDatabase) throw new Error("the server is down");
    this.storedMs = this.advisories.length + this.#revisions;
    return this.storedMs;
  }

  async storedDatabaseTime(): Promise<number | undefined> {
    return this.storedMs;
  }

  needsRefresh(): boolean {
    return false;
  }

  async scanImage({ manifest, blobs, absentLayers, read }: ScannedImage, signal: AbortSignal): Promise<ImageScan> {
    for (const blob of blobs) await Array.fromAsync(read(blob));
    await this.#timers.sleep(SCAN_MS, signal);
    this.read.push(manifest.digest);
    // As with Trivy, no two SBOMs are alike.
    const sbom = Buffer.from(`${manifest.digest} ${this.read.length}`);
    return { ...this.#report(), sbom, sbomSuffices: absentLayers.length === 0 };
  }

  async scanSbom(_sbom: Uint8Array, signal: AbortSignal): Promise<SbomScan> {
    if (this.rescanMs > 0) await this.#timers.sleep(this.rescanMs, signal);
    return this.#report();
  }

  #report(): SbomScan {
    if (this.isBroken) throw new Error("out of memory");
    const found = this.advisories
      .filter((id) => this.#revised.get(id) !== null)
      .map((id) => ({ VulnerabilityID: id, Severity: this.severity, ...this.#revised.get(id) }));
    const report = Buffer.from(JSON.stringify({ SchemaVersion: 2, Results: [{ Vulnerabilities: found }] }));
    return { report, gaps: [...this.gaps] };
  }
}

export async function addScanner(cluster: SimCluster, name: string, tunables: Tunables = {}): Promise<SimScanner> {
  const scanner = new SimScanner(new SimTimers(cluster.world));
  await cluster.at(name).stop();
  await cluster
    .at(name)
    .start({ scanner, tunables, config: { scanner: { trivy: {}, timeout: "20s", refresh: "5s" } } });
  await cluster.world.runFor(5_000);
  return scanner;
}

/** Leaves the member alive, but without any database for `downloadMs`. */
export async function stallScanner(member: Member, scanner: SimScanner, downloadMs: number): Promise<void> {
  await member.stop();
  scanner.storedMs = undefined;
  scanner.refreshMs = downloadMs;
  await member.start();
}

type ThreeRegions = {
  readonly cluster: SimCluster;
  readonly world: SimCluster["world"];
  readonly scanners: { readonly eu: SimScanner; readonly us: SimScanner };
  readonly eu: Member;
  readonly ap: Member;
};

/** eu and us have a scanner; ap has none. */
export async function threeRegions(): Promise<ThreeRegions> {
  const cluster = await SimCluster.start(["eu-1", "us-1", "ap-1"]);
  const scanners = { eu: await addScanner(cluster, "eu-1"), us: await addScanner(cluster, "us-1") };
  await cluster.apply({
    replication: [{ match: "**", regions: { "*": "eager" } }],
    security: [{ match: "**", blockSeverity: "high" }],
  });
  return { cluster, world: cluster.world, scanners, eu: cluster.at("eu-1"), ap: cluster.at("ap-1") };
}

export async function push(
  member: Member,
  [{ bytes }, parts]: readonly [Content, readonly Content[]],
  repo = REPO,
): Promise<Digest> {
  for (const part of parts) await member.upload(repo, part.bytes);
  return await member.putManifest(repo, bytes);
}

export async function pushImage(member: Member, version = "1"): Promise<Digest> {
  return await push(member, alpineWithMusl(version));
}

export async function scanAt(member: Member, digest: Digest): Promise<Omit<ScanJson, "image">> {
  return await member.run(async ({ describeScan }) => await describeScan({ repo: REPO, digest }, true, SIGNAL));
}
