import type { AlertJson, CertificateJson } from "../../shared/api/cluster.ts";
import type { Lazy } from "../../shared/lazy.ts";
import type { AskRegistry } from "./ask-registry.ts";
import type { BlobStore } from "./blob-store.ts";
import type { Clock } from "./clock.ts";
import type { DeltaCodec } from "./delta-codec.ts";
import type { Disk } from "./disk.ts";
import type { DiskCache } from "./disk-cache.ts";
import type { ExportTargets } from "./export-targets.ts";
import type { HttpFetch } from "./http-fetch.ts";
import type { KeyFiles } from "./key-files.ts";
import type { Kv } from "./kv.ts";
import type { OwnPrefix } from "./own-prefix.ts";
import type { NodeInfo, Peers } from "./peers.ts";
import type { Pki } from "./pki.ts";
import type { Random } from "./random.ts";
import type { Scanner } from "./scanner.ts";
import type { SharedBucket } from "./shared-bucket.ts";
import type { Telemetry } from "./telemetry.ts";
import type { Timers } from "./timers.ts";
import type { Upstreams } from "./upstreams.ts";
import type { ReadWebhookFiles, SendWebhook } from "./webhooks.ts";

/**
 * A node's external dependencies. Production uses `nodes/platform` and `nodes/rpc`; the simulator provides fakes.
 */
export type Ports = {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly disk: Disk;
  /** Where blobs are kept; `disk` by default. */
  readonly blobStore?: BlobStore;
  /** Set only with a remote `blobStore`. */
  readonly diskCache?: DiskCache | undefined;
  /** Says who owns the prefix of a remote `blobStore`. */
  readonly ownPrefix?: OwnPrefix | undefined;
  /** The bucket of a remote `blobStore`. Its failures do not count in health checks. */
  readonly sharedBucket?: SharedBucket | undefined;
  /** Lists the certificates in use; needed only with TLS. */
  readonly certificates?: (() => readonly CertificateJson[]) | undefined;
  /** Calls `listener` if background work of a remote `blobStore`, such as connecting, fails or has failed. */
  readonly onBlobStoreFailed?: ((listener: () => void) => void) | undefined;
  /** Returns why clients reject the registry's certificate at this time; `undefined` while they do not. */
  readonly certificateProblem?: (() => string | undefined) | undefined;
  /** Returns why peers reject this node's certificate at this time; `undefined` while they do not. */
  readonly peerCertificateProblem?: (() => string | undefined) | undefined;
  /** Reports the regions that refuse the tunnels of this node. */
  readonly tunnels?: { alerts(): readonly AlertJson[] } | undefined;
  /** Set only under mutual TLS. */
  readonly pki?: Pki | undefined;
  readonly kv: Kv;
  readonly keyFiles: KeyFiles;
  /** Called once the node knows its identity; every call carries `ownInfo()`, of which only the origin may change. */
  readonly peers: (ownInfo: () => NodeInfo) => Peers;
  /** Probes another node's registry port. Without it, an isolated node keeps reporting itself as healthy. */
  readonly askRegistry?: AskRegistry | undefined;
  /** Needed only if an OIDC rule finds its keys by discovery. */
  readonly httpFetch?: HttpFetch | undefined;
  /** Without it, every delivery to a webhook fails. */
  readonly sendWebhook?: SendWebhook | undefined;
  readonly readWebhookFiles?: ReadWebhookFiles;
  /** Needed only if a scanner is configured. */
  readonly scanner?: Scanner | undefined;
  /** Needed only if the policy has upstreams. */
  readonly upstreams?: Lazy<Upstreams> | undefined;
  /** Needed only if the policy has exports. */
  readonly exportTargets?: Lazy<ExportTargets> | undefined;
  /** Without it, deltas are computed on the calling thread. */
  readonly deltaCodec?: DeltaCodec | undefined;
  readonly telemetry: Telemetry;
};
