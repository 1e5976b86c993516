/**
 * Holds that peers are asked only through `askPeer` and `askMembers`. A call needs a link, and those two hand it to their
 * callback, so other code has no reason to take one from a `Peer`, or to dial. The scanner has no types, so the rule goes
 * by the name `link`.
 */

import { lineAt } from "./scan-source.ts";
import type { Breach, SourceFile } from "./source-file.ts";

const PORT = "nodes/ports/peers.ts";
/** Implements the port, or has no peers. */
const UNEXAMINED = /^nodes\/(?:ports|protocol|storage|platform|codec|rpc|cli|console)\//;

/** May make any call. */
const DRIVERS: readonly string[] = [
  "nodes/cluster/membership/ask-members.ts",
  "nodes/cluster/membership/handshake-once.ts",
  "nodes/cluster/membership/peer-directory.ts",
  "nodes/cluster/membership/swim-driver.ts",
  // These wrap a link for its callers.
  "nodes/cluster/accounts/guard-peers.ts",
  "nodes/cluster/membership/download-monitor.ts",
  "nodes/cluster/membership/redialed-link.ts",
  "nodes/cluster/paths/detour.ts",
];

/** Each may open this stream. A stream ends by silence or by the loss of its peer, and has no deadline. */
const STREAMS: Readonly<Record<string, string>> = {
  "nodes/cluster/anti-entropy/anti-entropy.ts": "auditLane",
  "nodes/cluster/early-copy/upload-streamer.ts": "readUpload",
  "nodes/cluster/replication/fetch-content.ts": "readBlob",
  "nodes/cluster/replication/inbound-stream.ts": "replicate",
  "nodes/cluster/replication/pull-session.ts": "pull",
  "nodes/cluster/transfer/batch/read-batch.ts": "readBatch",
  "nodes/cluster/transfer/single/holder-read.ts": "readBlob",
  "nodes/cluster/transfer/fetch-range.ts": "readBlob",
  "nodes/cluster/transfer/find-readable-copy.ts": "readBlob",
  "nodes/cluster/transfer/outbound/relay-read.ts": "readBlob",
  "nodes/cluster/transfer/upstream/route-attempt.ts": "readBlob",
};

/** Here `link` is the link of a manifest to its repository, so only a call on it is a breach. */
const MANIFEST_LINKS: readonly string[] = [
  "nodes/cluster/replication/commit-received.ts",
  "nodes/registry/add-wins/relink.ts",
  "nodes/registry/undelete/plan-restore.ts",
  "nodes/registry/undelete/restore-image.ts",
];

/** `peer.link`, `.dial` and `.linkTo`. */
const READ = /(?<!\.)\.\s*(?:link|dial|linkTo)\b/g;
/** `{ link }` as a pattern: an object that is returned or assigned ends its statement. */
const DESTRUCTURED = /\{(?:[^{}();]|\{[^{}]*\})*?(?<=[{,]\s*)link\s*(?=[,:}])(?:[^{}();]|\{[^{}]*\})*\}(?!;)/g;
const USE = /\blink\b(?:\s*\??\.\s*(?<member>\w+))?/g;

/** Also reports a listed file that needs no exception, and so fails if it was given no sources or finds no links. */
export function breachesOfPeerCalls(files: readonly SourceFile[]): readonly Breach[] {
  const calls = callsOfPort(files);
  const examined = files.filter(({ path }) => path.startsWith("nodes/") && !UNEXAMINED.test(path));
  const taking = examined.filter((file) => linksTaken(file).length > 0);
  const unneeded = [...DRIVERS, ...Object.keys(STREAMS), ...MANIFEST_LINKS].filter((listed) =>
    taking.every(({ path }) => path !== listed),
  );
  return [
    ...(calls.has("handshake") ? [] : [`${PORT}: no calls were found`]),
    ...unneeded.map((path) => `${path}: is listed as an exception, and takes no link`),
    ...taking.flatMap((file) =>
      forbiddenIn(file, calls).map(
        (offset) => `${file.path}:${lineAt(file.text, offset)}: calls a peer without askPeer or askMembers`,
      ),
    ),
  ];
}

function callsOfPort(files: readonly SourceFile[]): ReadonlySet<string> {
  const code = files.find(({ path }) => path === PORT)?.scan.code ?? "";
  const types = /export type PeerCalls = .*?export type Peers = /s.exec(code)?.[0] ?? "";
  return new Set(types.match(/(?<=^ {2}readonly )\w+/gm));
}

/** Returns offsets, like `forbiddenIn`. */
function linksTaken({ scan: { code } }: SourceFile): readonly number[] {
  return [...code.matchAll(READ), ...code.matchAll(DESTRUCTURED)].map(({ index }) => index);
}

function forbiddenIn(file: SourceFile, calls: ReadonlySet<string>): readonly number[] {
  if (DRIVERS.includes(file.path)) return [];
  const stream = STREAMS[file.path];
  if (stream === undefined && !MANIFEST_LINKS.includes(file.path)) return linksTaken(file);
  return [...file.scan.code.matchAll(USE)]
    .filter(({ groups: { member = "" } = {} }) => calls.has(member) && member !== stream)
    .map(({ index }) => index);
}
