/** The features of each peer protocol version. Code checks for a feature by name, never for a version number. */

import { invariant } from "../invariant.ts";
import { PROTOCOL_VERSION_MAX } from "../limits.ts";

/** The first protocol version with each feature; an RPC's feature has its name. Comments say what such a node does. */
export const FIRST_PROTOCOL_WITH = {
  /** Applies documents, obeys the policy, enforces accounts and pins blobs. */
  documents: 2,
  /** Supports `length` in a blob read. */
  readLength: 2,
  /** Acts as the gateway of its region for a blob, and shares a bandwidth limit. */
  gateway: 2,

  checkStore: 3,
  depart: 3,
  lastPulls: 3,
  offer: 3,
  purge: 3,
  readBatch: 3,
  /** Reads the stored policy's `extended` field, which holds the policy text for exactly this protocol version. */
  extendedPolicy: 3,
  /** Matches a retention rule's `untagged` by an image's former tags. Older nodes apply the first one to all images. */
  formerTags: 3,
  /** Obeys `enforce` and `unsupported` in the policy's security rules. */
  gateModes: 3,
  /** Obeys `never` when it hands over unreferenced blobs. */
  handOverRules: 3,
  /** Applies add-wins to deletes that are concurrent with a write. */
  overrule: 3,
  /** Honours undelete markers in retention. */
  restoreMarks: 3,
  /** Reports the gaps of a scan, and applies them in the gate. */
  scanGaps: 3,
  /** Preserves a rescan request. An older scanner clears it with its next result, even one that predates it. */
  scanRequests: 3,
  /** Accepts session passwords, and a renewed robot's old tokens during the overlap. */
  sessions: 3,
  /** Spreads copies over zones, and keeps extra copies when there are too few regions. */
  spreading: 3,
  /** Fetches blobs from an upstream for other nodes, and answers `chooseFetcher`. */
  upstreams: 3,

  askUpstream: 4,
  /** Carries out the policy's `exports`. */
  exports: 4,
  /** Obeys `follow` on an upstream. */
  follow: 4,
  /** Tracks the gaps in its tag histories, and answers `historyCoverage` and `histories`. */
  histories: 4,
  /** Begins the nonce of each boot with `nextNoncePrefix`. */
  inheritedNonce: 4,
  /** Obeys `keepImages` in the policy's retention rules. */
  keepImages: 4,
  /** Obeys an identity in `signedBy`, and `trustedRoot`. */
  keyless: 4,
  /** Verifies the bytes of a range that it has already forwarded, if the holder fails midway. */
  rangeChecks: 4,
  repositoryPulls: 4,
  /** Serves a cached manifest's blobs only if the upstream has sent them, also as a fetcher or a gateway. */
  sentMarks: 4,
  /** Accepts a path in the `url` of an upstream. */
  upstreamPaths: 4,

  /** Obeys the replication mode `auto`, and answers `demand`. */
  autoMode: 5,
  edgeRecords: 5,
  traffic: 5,
  /** Answers requests to renew a certificate, and refuses revoked keys. */
  renewal: 5,
  /** Recognizes re-pushes that leave a tag unchanged, and lists only the latest in a history. */
  repeats: 5,
  /** Obeys `repository` on an identity in `signedBy`. */
  signerRepository: 5,
  /** Obeys `newest` in a `follow` rule. */
  followNewest: 5,
  /** Obeys `stripPrefix` in the policy's `exports`. */
  stripPrefix: 5,

  /** Answers `reaches` and `forward`, and obeys `holder` in a blob read. */
  detours: 6,
  /** Refuses the machines that the signing key excludes, and takes no data from an evicted seed. */
  keyExclusions: 6,
  /** Answers the action `usage` of `collect`. */
  usage: 6,

  awaitWrites: 7,
  claimTags: 7,
  /** Spares and places the images in the lists of images in use. */
  inUse: 7,
  /** Also obeys the locks on the prefixes of former members. */
  reclaim: 7,
  /** Connects to a node with `peers.dialOut` over that node's spare connections. */
  spares: 7,
  /** Passes a forwarded request of an upload on to its owner, if the sender asks for that. */
  uploadRelay: 7,

  /** Sets the tags of a release last, and answers `reserveTags`, also as a relay, and `reservationCeiling`. */
  reserveTags: 8,
  /** Reports its progress with a paced upload, reads it in pieces, and accepts it for any possible write concern. */
  reportUpload: 8,
  /** Answers `frozen`, and a barrier that skips absent members. */
  frozen: 8,
  /** Obeys `forgetDeletesAfter` and the floor of tombstones, and answers `forgotten`. */
  floor: 8,
} as const;

invariant(Math.max(...Object.values(FIRST_PROTOCOL_WITH)) <= PROTOCOL_VERSION_MAX, "this node has every feature");

export type ProtocolFeature = keyof typeof FIRST_PROTOCOL_WITH;

/** `node` is a handshake, or a member's description from gossip. */
export function supports(node: { readonly protocol: { readonly max: number } }, feature: ProtocolFeature): boolean {
  return node.protocol.max >= FIRST_PROTOCOL_WITH[feature];
}
