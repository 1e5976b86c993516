/**
 * Holds that no code branches on a peer's version. The scanner has no types, and a version can be put in a variable
 * before it is compared. So the rule is about reading a protocol version at all, and about calling `outdatedMembers`.
 * Many things are called `version`, so for a release's version it looks for comparisons.
 */

import { lineAt } from "./scan-source.ts";
import type { Breach, SourceFile } from "./source-file.ts";

/** May decide by a version. */
const HOMES: readonly string[] = [
  // The handshake, which refuses a peer without a common protocol.
  "nodes/cluster/membership/too-old-peers.ts",
  "nodes/codec/control.ts",
  "nodes/protocol/reachability/reachability.ts",
  "nodes/rpc/call/caller.ts",
  // The refusal of a policy key that a member cannot read.
  "nodes/cluster/membership/outdated-members.ts",
  "shared/policy/added-keys.ts",
];

/** May pass a protocol version on, but not compare it. */
const CARRIERS: readonly string[] = [
  "nodes/cluster/membership/peer-directory.ts",
  "nodes/rpc/client/peers.ts",
  "nodes/wiring/parts.ts",
  "shared/cluster/member-updates.ts",
  "shared/cluster/no-common-protocol.ts",
  "shared/limits.ts",
];

/** May call `outdatedMembers`, to avoid what a member cannot read. To refuse that, call `expectMembersUpgraded`. */
const REFUSERS: readonly string[] = ["nodes/cluster/accounts/signing-keys.ts"];

const NAMED_PROTOCOL = /\bPROTOCOL_VERSION_\w+|\bprotocol(?:Min|Max)\b|\bconst \w*PROTOCOL\w* = \d/g;
/** `.max` or `{ max }`, which counts in a file that mentions a protocol. */
const BOUND = /(?<!\bMath)\.(?:min|max)\b|\{\s*(?:min|max)\b[\w\s,:]*\}(?=\s*(?:=(?![=>])|\}))/g;
const OUTDATED = /\boutdatedMembers\b(?!\s*\})/g;
const DECIDES = /\s(?:[<>]=?|[=!]==)\s|\bswitch\b|\bMath\.(?:min|max)\b/;

const OPERATOR = String.raw`\s+(?:[<>]=?|[=!]==)\s+`;
const OF_PEER = String.raw`\b(?:nodeInfo|info|member|peer|caller|edge)\??\.version\b`;
const comparisonsOf = (operand: string): RegExp =>
  new RegExp(
    String.raw`${operand}(?:${OPERATOR}(?!undefined)|\??\.\w+\()|(?:${OPERATOR}|Compare\()[\w.?]*${operand}`,
    "g",
  );
const PEER_RELEASE = comparisonsOf(OF_PEER);
const OWN_RELEASE = comparisonsOf(String.raw`\bVERSION\b`);
const RELEASE_LITERAL = new RegExp(String.raw`\bversion(?:${OPERATOR}|\??\.\w+\()"\d+\.\d`, "g");

/** Also reports a listed file that needs no exception, and so fails if it was given no sources or sees no version. */
export function breachesOfPeerVersions(files: readonly SourceFile[]): readonly Breach[] {
  const examined = files.filter(({ path }) => /^(?:nodes|shared)\//.test(path));
  const reading = examined.filter((file) => [...protocolReads(file), ...offsets(file, OUTDATED)].length > 0);
  const unneeded = [...HOMES, ...CARRIERS, ...REFUSERS].filter((listed) =>
    reading.every(({ path }) => path !== listed),
  );
  return [
    ...unneeded.map((path) => `${path}: is listed as an exception, and reads no version`),
    ...examined.flatMap((file) =>
      Array.from(
        new Set(forbiddenIn(file).map((offset) => lineAt(file.text, offset))),
        (line) => `${file.path}:${line}: branches on a peer's version`,
      ),
    ),
  ];
}

function forbiddenIn(file: SourceFile): readonly number[] {
  if (HOMES.includes(file.path)) return [];
  const lines = file.scan.code.split("\n");
  const isAllowed = (offset: number): boolean =>
    CARRIERS.includes(file.path) && !DECIDES.test(lines[lineAt(file.text, offset) - 1] ?? "");
  return [
    ...protocolReads(file).filter((offset) => !isAllowed(offset)),
    ...(REFUSERS.includes(file.path) ? [] : offsets(file, OUTDATED)),
    ...releaseComparisons(file),
  ];
}

function protocolReads(file: SourceFile): readonly number[] {
  return [...offsets(file, NAMED_PROTOCOL), ...(/\bprotocol/i.test(file.scan.code) ? offsets(file, BOUND) : [])];
}

function releaseComparisons(file: SourceFile): readonly number[] {
  const { text, scan } = file;
  const knowsOwn = scan.imports.some(({ specifier }) => specifier?.endsWith("/version.ts") === true);
  // The scanner has blanked the literals, and also the comments, which do not count.
  const literals = Array.from(text.matchAll(RELEASE_LITERAL), ({ index }) => index).filter(
    (at) => scan.code[at] !== " ",
  );
  return [...offsets(file, PEER_RELEASE), ...(knowsOwn ? offsets(file, OWN_RELEASE) : []), ...literals];
}

function offsets({ scan }: SourceFile, pattern: RegExp): readonly number[] {
  return Array.from(scan.code.matchAll(pattern), ({ index }) => index);
}
