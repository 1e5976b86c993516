/** The vulnerability databases of the scenario `gates`, and scanners that each download them at their own pace. */
import type { SbomScan, Scanner } from "../../nodes/ports/scanner.ts";
import type { Timers } from "../../nodes/ports/timers.ts";
import { ScannerUnavailableError } from "../../shared/security/scanner-errors.ts";
import type { Prng } from "../prng.ts";

export const VULNERABILITIES = ["CVE-2099-1", "CVE-2099-2", "CVE-2099-3", "CVE-2099-4"] as const;
const SCAN_MS = 300;

/** The severity of each vulnerability that an image has. */
type Found = ReadonlyMap<string, string>;

export class Advisories {
  /** By node, the number of its database. */
  readonly downloaded = new Map<string, number>();
  readonly broken = new Set<string>();
  /** By digest, what each scan has found. */
  readonly scans = new Map<string, Found[]>();
  readonly #prng: Prng;
  /** By digest, what each database says of it. */
  readonly #byImage = new Map<string, Found[]>();
  newest = 1;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  scannerOf(node: string, timers: Timers): Scanner {
    let inUse = 1;
    const scan = async (digest: string, signal: AbortSignal): Promise<SbomScan> => {
      const found = this.#foundIn(digest, inUse);
      await timers.sleep(SCAN_MS, signal);
      if (this.broken.has(node)) throw new ScannerUnavailableError("trivy was not found");
      this.scans.getOrInsert(digest, []).push(found);
      const Vulnerabilities = Array.from(found, ([VulnerabilityID, Severity]) => ({ VulnerabilityID, Severity }));
      return { report: Buffer.from(JSON.stringify({ SchemaVersion: 2, Results: [{ Vulnerabilities }] })), gaps: [] };
    };
    return {
      updatesDatabase: false,
      refreshDatabase: async () => (inUse = this.downloaded.get(node) ?? 1),
      storedDatabaseTime: async () => undefined,
      needsRefresh: () => false,
      scanImage: async ({ manifest: { digest }, blobs, read }, signal) => {
        for (const blob of blobs) await Array.fromAsync(read(blob));
        return { ...(await scan(digest, signal)), sbom: Buffer.from(digest), sbomSuffices: true };
      },
      scanSbom: async (sbom, signal) => await scan(Buffer.from(sbom).toString(), signal),
    };
  }

  /** From one database to the next, a vulnerability may appear, change its severity or be withdrawn. */
  #foundIn(digest: string, database: number): Found {
    const versions = this.#byImage.getOrInsert(digest, []);
    while (versions.length < database) {
      const next = new Map(versions.at(-1));
      const [id, severity] = [this.#prng.pick(VULNERABILITIES), this.#prng.pick(["HIGH", "LOW", "", ""])];
      if (severity === "") next.delete(id);
      else next.set(id, severity);
      versions.push(next);
    }
    return versions[database - 1] ?? new Map();
  }
}
