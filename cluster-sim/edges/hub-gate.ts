/**
 * A gate at the hub, with scanners that find a vulnerability in half of the releases. Checks that no edge and no
 * export's target gets an image before it has a scan result.
 */
import type { Scanner } from "../../nodes/ports/scanner.ts";
import type { Timers } from "../../nodes/ports/timers.ts";
import { documentOf } from "../../shared/crdt/document.ts";
import { EMPTY_REGISTER } from "../../shared/crdt/register.ts";
import { type Digest, parseDigest } from "../../shared/oci/digest.ts";
import { imageOfVerdict, VERDICTS } from "../../shared/security/verdict.ts";
import { imageWith, isMadeHere } from "../model/images.ts";
import type { Checking } from "./checking.ts";
import type { HubHistory } from "./hub-history.ts";

const FINDING = { VulnerabilityID: "CVE-2099-1", Severity: "HIGH" };

export function gateRule(isBlocking: boolean): object {
  return { match: "shop/**", blockSeverity: isBlocking ? "high" : "critical" };
}

export function scannerOn(timers: Timers, scanMs: number, hub: HubHistory): Scanner {
  const scanOf = (digest: Digest) => {
    const Results = [{ Vulnerabilities: hub.isVulnerable(digest) ? [FINDING] : [] }];
    return { report: Buffer.from(JSON.stringify({ SchemaVersion: 2, Results })), gaps: [] };
  };
  return {
    updatesDatabase: false,
    refreshDatabase: async () => 1,
    storedDatabaseTime: async () => 1,
    needsRefresh: () => false,
    scanImage: async ({ manifest, blobs, read }, signal) => {
      for (const blob of blobs) await Array.fromAsync(read(blob));
      await timers.sleep(scanMs, signal);
      return { ...scanOf(manifest.digest), sbom: Buffer.from(manifest.digest), sbomSuffices: true };
    },
    scanSbom: async (sbom) => scanOf(parseDigest(Buffer.from(sbom).toString())),
  };
}

export class ScannedCopies {
  readonly #deps: Checking;
  readonly #checked = new Set<Digest>();

  constructor(deps: Checking) {
    this.#deps = deps;
  }

  /** An index has no scan of its own, and its platforms are checked when they arrive. */
  check(holder: string, digest: Digest): void {
    const { findings, count } = this.#deps;
    if (this.#checked.has(digest) || !isMadeHere(digest) || imageWith(digest).children.length > 0) return;
    this.#checked.add(digest);
    count("checked scans");
    const what = (): string => `${holder} has ${imageWith(digest).name}, which has no scan result`;
    findings.expect(this.#hasVerdict(digest), "no copy precedes its scan", what);
  }

  /** Repositories share results, so a verdict in any of them counts. */
  #hasVerdict(digest: Digest): boolean {
    const { oracle } = this.#deps.hub;
    const keys = oracle.keys().filter((key) => imageOfVerdict(key)?.digest === digest);
    return keys
      .flatMap((key) => oracle.writesTo(key))
      .some(
        ({ version }) =>
          documentOf(VERDICTS, "", { ...EMPTY_REGISTER, versions: [version] }).value?.result !== undefined,
      );
  }
}
