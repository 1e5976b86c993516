/** Wires the gate, and image scanning if this node has a scanner. See docs/reference/scanning.md. */

import { type Bound, bind } from "../../../shared/bind.ts";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { invariant } from "../../../shared/invariant.ts";
import type { PolicyView } from "../../../shared/policy/policy.ts";
import { ANNOUNCED_BLOCKS } from "../../../shared/security/announced-blocks.ts";
import { millisecondsOf } from "../../../shared/yaml/fields.ts";
import type { ImageFeed } from "../../cluster/images/image-feed.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import type { Membership } from "../../cluster/membership/membership.ts";
import type { PeerDirectory } from "../../cluster/membership/peer-directory.ts";
import type { NewNode } from "../../cluster/replication/new-node.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import { type AnnouncePauseDeps, announcePause } from "../../cluster/scanning/announce-pause.ts";
import { BlobContent } from "../../cluster/scanning/blob-content.ts";
import { Classifier } from "../../cluster/scanning/classifier.ts";
import { FirstScans, type FirstScansDeps } from "../../cluster/scanning/first-scans.ts";
import { ScanWatcher } from "../../cluster/scanning/scan-watcher.ts";
import { VerdictStore, type VerdictStoreDeps } from "../../cluster/scanning/verdict-store.ts";
import type { Transfers } from "../../cluster/transfer/transfers.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Blobs } from "../../storage/blobs/blobs.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { Store } from "../../storage/rows/view.ts";
import type { UpstreamBlocks } from "../blocks/upstream-blocks.ts";
import { BlockWatcher } from "./block-watcher.ts";
import { describeScan } from "./describe-scan.ts";
import type { EndingExceptions } from "./ending-exceptions.ts";
import { Gate } from "./gate/gate.ts";
import { SignatureVerifier } from "./gate/signature-verifier.ts";
import { planGate } from "./plan-gate.ts";
import { requestScan } from "./request-scan.ts";
import { ScannerAlerts } from "./scanner-alerts.ts";

type SecurityDeps = Pick<Ports, "clock" | "timers" | "telemetry" | "scanner"> & {
  readonly config: Pick<NodeConfig, "scanner">;
  readonly metadata: Metadata;
  readonly blobs: Blobs;
  readonly pushBlob: VerdictStoreDeps["pushBlob"];
  readonly transfers: Transfers;
  readonly policy: PolicyView;
  readonly directory: PeerDirectory;
  readonly membership: Membership;
  readonly paths: FirstScansDeps["paths"];
  readonly watchOutcomes: AnnouncePauseDeps["watchOutcomes"];
  readonly newNode: NewNode;
  readonly inUse: InUseLists;
  readonly upstreamBlocks: UpstreamBlocks;
  readonly isRescue: boolean;
  readonly store: Store;
  readonly feed: ImageFeed;
  readonly workers: Workers;
  readonly windowScans: number | undefined;
};

export class Security {
  readonly gate: Gate;
  readonly firstScans: FirstScans;
  readonly alerts: ScannerAlerts;
  readonly endingExceptions: EndingExceptions;
  readonly verifier: SignatureVerifier;
  readonly describeScan: Bound<typeof describeScan>;
  readonly requestScan: Bound<typeof requestScan>;
  readonly planGate: Bound<typeof planGate>;

  static async open(deps: SecurityDeps): Promise<Security> {
    for await (const { value } of deps.metadata.reader.documents(ANNOUNCED_BLOCKS)) {
      if (value !== undefined) return new Security(deps, true);
    }
    return new Security(deps, false);
  }

  private constructor(deps: SecurityDeps, hasAnnouncements: boolean) {
    const { config, metadata, pushBlob, transfers, scanner } = deps;
    const content = new BlobContent(transfers);
    const classifier = new Classifier(content);
    const verdicts = new VerdictStore({ metadata, pushBlob });
    this.verifier = new SignatureVerifier(content, deps.timers);
    const firstScans = new FirstScans({ ...deps, verdicts });
    this.firstScans = firstScans;
    this.alerts = new ScannerAlerts({ ...deps, self: metadata.self, firstScans });
    const scans = { firstScans, onUnscannable: this.alerts.noteUnscannable };
    this.gate = new Gate({ ...deps, ...scans, verifier: this.verifier, classifier, rows: metadata.rowSource() });
    this.describeScan = bind(describeScan, { ...deps, content, classifier, gate: this.gate });
    this.requestScan = bind(requestScan, { ...deps, verdicts });
    this.planGate = bind(planGate, { ...deps, verifier: this.verifier, classifier, images: deps.feed.images });
    const blocks = new BlockWatcher({ ...deps, verifier: this.verifier, classifier }, hasAnnouncements);
    this.endingExceptions = blocks.endingExceptions;
    if (config.scanner === undefined) return;

    invariant(scanner !== undefined, "a node that is configured to scan has a scanner");
    const { concurrency, timeout, refresh } = config.scanner;
    const limits = { concurrency, timeoutMs: millisecondsOf(timeout), refreshMs: millisecondsOf(refresh) };
    const onDatabase = scanner.updatesDatabase ? this.alerts.noteDatabase : () => undefined;
    const listeners = { onDatabase, onScanner: this.alerts.watchScanner() };
    new ScanWatcher({ ...deps, ...limits, ...listeners, scanner, content, classifier, verdicts }).addTo(deps.workers);
    announcePause(deps);
  }
}
