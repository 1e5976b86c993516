/**
 * The key space of the metadata store. A key is one letter, then its parts. Parts of text end in a zero byte, which no
 * name, tag or digest can contain, so keys sort by their parts, and the rows of a repository never mix with those of
 * another whose name begins with the same characters. Numbers are eight bytes, big-endian.
 *
 *   what is replicated                            what follows from it on this node
 *   t repo tag            tag register            T repo digest tag       a tag that shows the manifest, or may
 *   m repo digest         manifest register       R repo                  live manifests and tags of a repository
 *   x repo digest         blob register           r blob repo manifest    a manifest that names a blob
 *   M digest              a manifest's bytes      f repo subject digest   referrer descriptor
 *   e collection name     document register       c repo tag hlc o seq    one move of a tag
 *   what is held of each origin                   k repo tag              a tag whose siblings disagree
 *   v origin              vector entry, chain     w digest waiter         what waits for a manifest
 *   q origin seq          a run of the op log
 *   o origin seq          live index: dot → key   what exists on this node alone
 *   I                     name, origin, boot      b digest                a blob that is durable on this node
 *   H                     clock's high water      l repo digest           a blob that was uploaded or mounted
 *   N                     incarnations in use     n node                  what was last heard of a member
 *   C                     counters, state sum     u id                    an upload session
 *                                                 z digest                a lost blob, which has to be fetched again
 *                                                 B digest                the bytes of a small blob
 *                                                 X digest                a blob whose bytes are being removed
 *                                                 a repo digest           since when no tag reaches a manifest
 *                                                 h repo digest           the last link of a deleted manifest
 *   d origin page         dots beyond the head    D origin                how many such pages there are
 *   P origin              why it is parked        p origin seq            an op of a parked origin
 *   y origin seq          an op that was not applied
 *   Y hash                a whole register that was not applied
 *   E                     ceiling of the own closed timestamp
 *   L                     whether the cluster was upgraded from a release without policies
 *   A repo digest         an image that this node has announced as resident
 *   L policy              the last policy that this node could read
 *   Q                     whether accounts are on, and have been caught up with         Q domain  the trust domain
 *   J                     how much of the journal is in this store        S  acknowledged rows may be missing
 *   V seq                 an event                W name                  where the event log and its consumers are
 *   g digest              since when it is garbage        G digest time   pins, lease, last use   K  running time
 *   F digest              when a purge revoked its pins           K jumps   jumps of the wall clock that are doubted
 *   s repo tag|digest     last pull from this node        O pulls   until when the last process stored its pulls
 *   s repo tag|digest push  last push that a client skipped after a HEAD       s repo digest wait  its last lease
 *   i repo digest tag     a former tag that no history shows        O moves   histories may lack moves before this time
 *   i repo digest         first push of a manifest that was written again   O gaps   the ops that such moves are among
 *   j pending register    a delete that a tag may overrule                j own register  what this node knew at its delete
 *   O blobs               the sum of the blob files at the last clean stop
 *   Z                     where the scrubber is                           U  secret that signs the names of uploads
 *   & pass                what a periodic pass leaves for the next start, or a mark of the node
 *   & edge id             the last report of an edge of this hub          O instance   what names this edge at its hub
 *   * time repo           the queue of retention                          & retention repo   its time in that queue
 *
 *   what is not deleted, on this node alone
 *   + repo tag            a tag                                           = repo digest   a manifest, and its removed tags
 *   O undeleted           how far these rows are built                    O deleted repo  time of the last delete
 *   O expiry name         the last pass over histories or the audit log
 *
 *   the image feed, on this node alone
 *   # position            the changes up to a position                    ? subscriber repo digest   a pending manifest
 *   @ head, @ cursors     where the log and its subscribers are           @ boot   the last start that kept the log
 *
 *   quotas, on this node alone
 *   $ ledger digest       size and number of references                   $ ledger repo digest   what a manifest counts with
 *   O quotas              the ledgers and their totals
 *
 *   the vulnerability index, on this node alone
 *   % image               the entries up to this image                    O vulnerabilities   the generation of these rows
 */

import { isOrigin, type NodeId, type Origin } from "../../../shared/cluster/identity.ts";
import type { Hlc } from "../../../shared/crdt/hlc.ts";
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { nameInScope, REGISTER_KINDS, type RegisterKind, scopeOf } from "../../../shared/crdt/register-kinds.ts";
import type { Dot } from "../../../shared/crdt/version-vector.ts";
import { bufferOf } from "../../../shared/encoding/bytes.ts";
import { invariant } from "../../../shared/invariant.ts";
import { type Digest, isDigest } from "../../../shared/oci/digest.ts";
import { isRepositoryName, isTag, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";

/**
 * The bytes of a key, each as the character with that code (Latin-1), so that these strings sort like the bytes. Writes
 * are looked up by their keys very many times a second, and strings are hashed and compared faster than byte arrays.
 */
export type Key = string;
/** `from` inclusive, `to` exclusive. */
export type KeySpan = { readonly from: Key; readonly to: Key };

const NOT_ASCII = /[\u0080-\uffff]/;

/** Builds a key from parts that are ASCII, like every parsed name. */
function text(letter: string, first?: string, second?: string, third?: string): Key {
  if (first === undefined) return letter;
  if (second === undefined) return `${letter}${first}\0`;
  return third === undefined ? `${letter}${first}\0${second}\0` : `${letter}${first}\0${second}\0${third}\0`;
}

/** Like `text`, for parts that come from a request and may not be ASCII. */
function foreign(letter: string, ...parts: readonly string[]): Key {
  const key = `${letter}${parts.map((part) => `${part}\0`).join("")}`;
  return NOT_ASCII.test(key) ? Buffer.from(key, "utf8").toString("latin1") : key;
}

const WORD = 2 ** 32;

function number(value: number): Key {
  return words(Math.floor(value / WORD), value % WORD);
}

function words(high: number, low: number): Key {
  return String.fromCharCode(
    high >>> 24,
    (high >>> 16) & 0xff,
    (high >>> 8) & 0xff,
    high & 0xff,
    low >>> 24,
    (low >>> 16) & 0xff,
    (low >>> 8) & 0xff,
    low & 0xff,
  );
}

function timestamp(value: Hlc): Key {
  return words(Number(value >> 32n), Number(value & 0xffff_ffffn));
}

export function bytesOf(key: Key): Buffer {
  return Buffer.from(key, "latin1");
}

export function keyOf(bytes: Uint8Array): Key {
  return bufferOf(bytes).toString("latin1");
}

/** Spans every key that begins with `prefix`, up to the prefix with its last byte (a letter or a zero) plus one. */
function under(prefix: Key): KeySpan {
  const last = prefix.length - 1;
  return { from: prefix, to: prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1) };
}

/** Letters of rows that are scanned by the thousand, and whose keys have no numbers. */
const TEXT_LETTERS: ReadonlySet<string> = new Set(["t", "m", "x", "R", "f", "+", "="]);

/** Like `KvRange.hasTextKeys`, for a span that this file made. */
export function hasTextKeys({ from }: KeySpan): boolean {
  return TEXT_LETTERS.has(from.charAt(0));
}

/** Returns the parts of text that follow the letter. */
export function partsOf(key: Uint8Array): readonly string[] {
  return bufferOf(key).toString("utf8", 1).split("\0").slice(0, -1);
}

/** Returns one part, which must be a name or a digest and is therefore ASCII. */
function partAt(key: Uint8Array, index: number): string {
  let from = 1;
  for (let passed = 0; passed < index; passed += 1) from = key.indexOf(0, from) + 1;
  return bufferOf(key).toString("latin1", from, key.indexOf(0, from));
}

export function repositoryPart(key: Uint8Array, index: number): RepositoryName {
  const part = partAt(key, index);
  invariant(isRepositoryName(part), "a key names a repository");
  return part;
}

/** The subject in a row of `referrersIn`. It may be a digest that this registry does not support. */
export function subjectPart(key: Uint8Array): string {
  return partAt(key, 1);
}

export function digestPart(key: Uint8Array, index: number): Digest {
  const part = partAt(key, index);
  invariant(isDigest(part), "a key names a digest");
  return part;
}

export function tagPart(key: Uint8Array, index: number): Tag {
  const part = partAt(key, index);
  invariant(isTag(part), "a key names a tag");
  return part;
}

export function originPart(key: Uint8Array, index: number): Origin {
  const part = partAt(key, index);
  invariant(isOrigin(part), "a key names an origin");
  return part;
}

const REGISTER_LETTERS: Readonly<Record<RegisterKind, string>> = { tag: "t", manifest: "m", blob: "x", document: "e" };
const KINDS_BY_LETTER = new Map(
  Object.values(REGISTER_KINDS).map((entry) => [REGISTER_LETTERS[entry.kind].charCodeAt(0), entry]),
);

export const SELF: Key = text("I");
export const CLOCK: Key = text("H");
export const CLOSED_CEILING: Key = text("E");
export const INCARNATIONS: Key = text("N");
export const UPGRADE_STATE: Key = text("L");
export const COUNTERS: Key = text("C");
export const SUSPICION: Key = text("S");
export const RUNNING_TIME: Key = text("K");
export const CLOCK_JUMPS: Key = text("K", "jumps");
export const LAST_READABLE_POLICY: Key = text("L", "policy");
export const PULL_CHECKPOINT: Key = text("O", "pulls");
export const EDGE_INSTANCE: Key = text("O", "instance");
export const MOVES_COMPLETE_SINCE: Key = text("O", "moves");
export const HISTORY_GAPS: Key = text("O", "gaps");
export const BLOB_FILE_SUM: Key = text("O", "blobs");
export const QUOTA_LEDGERS: Key = text("O", "quotas");
export const VULNERABILITY_GENERATION: Key = text("O", "vulnerabilities");
export const UNDELETED_STATE: Key = text("O", "undeleted");
export const SCRUB: Key = text("Z");
export const EVENTS_HEAD: Key = text("W", "head");
export const UNREACHABLE_REGIONS: Key = text("W", "regions");
export const ACCOUNTS_PHASE: Key = text("Q");
export const TRUST_DOMAIN: Key = text("Q", "domain");
export const FEED_HEAD: Key = text("@", "head");
export const FEED_BOOT: Key = text("@", "boot");
export const FEED_CURSORS: Key = text("@", "cursors");
export const UPLOAD_SECRET: Key = text("U");

/** In bytes, like every key below the views. */
export const JOURNAL_MARK: Uint8Array = bytesOf(text("J"));

/** Spans every row of the store, also in bytes. */
export const ALL: { readonly from: Uint8Array; readonly to: Uint8Array } = {
  from: Buffer.alloc(0),
  to: Buffer.from([0xff]),
};

export function registerRow(key: RegisterKey): Key {
  const build = key.kind === "document" ? foreign : text;
  return build(REGISTER_LETTERS[key.kind], scopeOf(key), nameInScope(key));
}

/** Selects documents by name. `after` is exclusive, in the direction of the scan. */
export type DocumentRange = {
  readonly prefix?: string;
  readonly after?: string | undefined;
  readonly reverse?: boolean;
};

export function documentsOf(collection: string, { prefix = "", after, reverse = false }: DocumentRange): KeySpan {
  const { from, to } = under(foreign(REGISTER_LETTERS.document, collection, prefix).slice(0, -1));
  if (after === undefined) return { from, to };
  const last = foreign(REGISTER_LETTERS.document, collection, after);
  return reverse ? { from, to: last < to ? last : to } : { from: last < from ? from : justAfter(last), to };
}

export function allOf(letter: string): KeySpan {
  return under(text(letter));
}

export function allRegisters(): readonly KeySpan[] {
  return Object.values(REGISTER_LETTERS).map((letter) => allOf(letter));
}

export function manifestRegisters(): KeySpan {
  return allOf("m");
}

export function registerOfRow(key: Uint8Array): RegisterKey {
  const [scope = "", name = ""] = partsOf(key);
  const register = isRepositoryName(scope) ? KINDS_BY_LETTER.get(key[0] ?? 0)?.keyOf(scope, name) : undefined;
  invariant(register !== undefined, "a register's row names a register");
  return register;
}

/** The tags of `repo` after `after`, which need not exist. */
export function tagsOf(repo: RepositoryName, after: string | undefined): KeySpan {
  const all = under(text("t", repo));
  return after === undefined ? all : { from: justAfter(foreign("t", repo, after)), to: all.to };
}

/** `prefix` must be ASCII. */
export function tagsStartingWith(repo: RepositoryName, prefix: string): KeySpan {
  return under(text("t", repo) + prefix);
}

export function manifestRegistersIn(repo: RepositoryName): KeySpan {
  return under(text("m", repo));
}

export function tagRegisters(): KeySpan {
  return allOf("t");
}

export function undeletedTagRow(repo: RepositoryName, tag: Tag): Key {
  return text("+", repo, tag);
}

/** Like `tagsOf`. */
export function undeletedTagsOf(repo: RepositoryName, after: string | undefined): KeySpan {
  const all = under(text("+", repo));
  return after === undefined ? all : { from: justAfter(foreign("+", repo, after)), to: all.to };
}

export function allUndeletedTags(): KeySpan {
  return allOf("+");
}

export function undeletedManifestRow(repo: RepositoryName, digest: Digest): Key {
  return text("=", repo, digest);
}

export function undeletedManifestsIn(repo: RepositoryName): KeySpan {
  return under(text("=", repo));
}

export function allUndeletedManifests(): KeySpan {
  return allOf("=");
}

export function lastDeleteRow(repo: RepositoryName): Key {
  return text("O", "deleted", repo);
}

export function expiryRow(name: string): Key {
  return text("O", "expiry", name);
}

export function pendingDeleteRow(key: RegisterKey): Key {
  return text("j", "pending") + registerRow(key);
}

export function allPendingDeletes(): KeySpan {
  return under(text("j", "pending"));
}

export function ownDeleteRow(key: RegisterKey): Key {
  return text("j", "own") + registerRow(key);
}

export function lastLinkRow(repo: RepositoryName, digest: Digest): Key {
  return text("h", repo, digest);
}

export function allLastLinks(): KeySpan {
  return allOf("h");
}

export function untaggedMarkRow(repo: RepositoryName, digest: Digest): Key {
  return text("a", repo, digest);
}

export function untaggedMarksIn(repo: RepositoryName): KeySpan {
  return under(text("a", repo));
}

export function savedStateRow(pass: string): Key {
  return text("&", pass);
}

export function edgeRow(id: string): Key {
  return text("&", "edge", id);
}

export function allEdges(): KeySpan {
  return under(text("&", "edge"));
}

export function retentionDueRow(repo: RepositoryName): Key {
  return text("&", "retention", repo);
}

export function retentionQueueRow(dueMs: number, repo?: RepositoryName): Key {
  return text("*", String(dueMs).padStart(16, "0"), repo);
}

export function retentionQueue(fromMs: number, toMs: number): KeySpan {
  return { from: retentionQueueRow(fromMs), to: retentionQueueRow(toMs) };
}

export function lastPullRow(repo: RepositoryName, name: Tag | Digest): Key {
  return text("s", repo, name);
}

/** The last pulls, noted pushes and waits of the repositories after this one. */
export function pullsAfter(repo: RepositoryName | undefined): KeySpan {
  const all = allOf("s");
  return repo === undefined ? all : { from: under(text("s", repo)).to, to: all.to };
}

export function notedPushRow(repo: RepositoryName, name: Tag | Digest): Key {
  return text("s", repo, name, "push");
}

export function lastWaitRow(repo: RepositoryName, name: Tag | Digest): Key {
  return text("s", repo, name, "wait");
}

export function formerTagRow(repo: RepositoryName, digest: Digest, tag: Tag): Key {
  return text("i", repo, digest, tag);
}

export function firstPushRow(repo: RepositoryName, digest: Digest): Key {
  return text("i", repo, digest);
}

/** Spans the former tags and the first pushes. */
export function manifestPastsIn(repo: RepositoryName, digest?: Digest): KeySpan {
  return under(text("i", repo, digest));
}

export function allManifestPasts(): KeySpan {
  return allOf("i");
}

export function blobRegisters(): KeySpan {
  return allOf("x");
}

export function blobRegistersIn(repo: RepositoryName): KeySpan {
  return under(text("x", repo));
}

export function contentRow(digest: Digest): Key {
  return text("M", digest);
}

/** There is one such row for each manifest that a tag shows or may show. */
export function tagAtRow(repo: RepositoryName, digest: Digest, tag: Tag): Key {
  return text("T", repo, digest, tag);
}

export function tagsAt(repo: RepositoryName, digest: Digest): KeySpan {
  return under(text("T", repo, digest));
}

export function tagsAtAnyIn(repo: RepositoryName): KeySpan {
  return under(text("T", repo));
}

export function repositoryRow(repo: RepositoryName): Key {
  return text("R", repo);
}

export function repositories(after: string | undefined): KeySpan {
  const all = allOf("R");
  return after === undefined ? all : { from: justAfter(foreign("R", after)), to: all.to };
}

export function namedByRow(blob: string, repo: RepositoryName, manifest: Digest): Key {
  return foreign("r", blob, repo, manifest);
}

export function namedBy(blob: string, repo: RepositoryName): KeySpan {
  return under(foreign("r", blob, repo));
}

/** Spans everything that names `blob`, in all repositories. */
export function manifestsNaming(blob: string): KeySpan {
  return under(foreign("r", blob));
}

export function referrerRow(repo: RepositoryName, subject: string, digest: Digest): Key {
  return foreign("f", repo, subject, digest);
}

export function allReferrers(): KeySpan {
  return allOf("f");
}

export function referrersIn(repo: RepositoryName): KeySpan {
  return under(text("f", repo));
}

export function referrersOf(repo: RepositoryName, subject: string, after: string | undefined): KeySpan {
  const all = under(foreign("f", repo, subject));
  return after === undefined ? all : { from: justAfter(foreign("f", repo, subject, after)), to: all.to };
}

export function moveRow(repo: RepositoryName, tag: Tag, at: Hlc, dot: Dot): Key {
  return text("c", repo, tag) + timestamp(at) + text("", dot.origin) + number(dot.seq);
}

export function movesOf(repo: RepositoryName, tag: Tag): KeySpan {
  return under(text("c", repo, tag));
}

export function allMoves(): KeySpan {
  return allOf("c");
}

export function conflictRow(repo: RepositoryName, tag: Tag): Key {
  return text("k", repo, tag);
}

/** `after` is the `repo:tag` at which the last page ended. */
export function conflicts(after: string | undefined): KeySpan {
  const all = allOf("k");
  return after === undefined ? all : { from: justAfter(foreign("k", ...after.split(":"))), to: all.to };
}

/**
 * What waits for a manifest. A `repository` that links it and an `index` that lists it wait for its bytes; the `tags`
 * of a repository wait for its bytes and its link.
 */
export type Waiter =
  | { readonly kind: "repository" | "tags"; readonly repo: RepositoryName }
  | { readonly kind: "index"; readonly digest: Digest };

export function waitRow(digest: Digest, waiter: Waiter): Key {
  return text("w", digest, waiter.kind, waiter.kind === "index" ? waiter.digest : waiter.repo);
}

export function waiterOf(key: Uint8Array): Waiter {
  const [, kind, name = ""] = partsOf(key);
  if (kind === "index") return { kind, digest: digestPart(key, 2) };
  const isOfRepository = kind === "repository" || kind === "tags";
  invariant(isOfRepository && isRepositoryName(name), "a repository, its tags or an index wait");
  return { kind, repo: name };
}

export function waiters(digest: Digest): KeySpan {
  return under(text("w", digest));
}

export function allWaiters(): KeySpan {
  return allOf("w");
}

export function originRow(origin: Origin): Key {
  return text("v", origin);
}

export function origins(): KeySpan {
  return allOf("v");
}

export function pageRow(origin: Origin, page: number): Key {
  return text("d", origin) + number(page);
}

export function pages(origin: Origin): KeySpan {
  return under(text("d", origin));
}

export function allPages(): KeySpan {
  return allOf("d");
}

export function pageCountRow(origin: Origin): Key {
  return text("D", origin);
}

export function parkedRow(origin: Origin): Key {
  return text("P", origin);
}

export function parkedOrigins(): KeySpan {
  return allOf("P");
}

export function parkedOpRow(dot: Dot): Key {
  return text("p", dot.origin) + number(dot.seq);
}

export function parkedOps(origin: Origin, seq: number): KeySpan {
  return { from: parkedOpRow({ origin, seq }), to: under(text("p", origin)).to };
}

export function unappliedOpRow(dot: Dot): Key {
  return text("y", dot.origin) + number(dot.seq);
}

export function unappliedOps(): KeySpan {
  return allOf("y");
}

export function unappliedFrom(origin: Origin, seq: number): KeySpan {
  return { from: unappliedOpRow({ origin, seq }), to: under(text("y", origin)).to };
}

/** Returns the dot of an op; `undefined` for a whole register. */
export function unappliedDot(key: Uint8Array): Dot | undefined {
  const isOp = key[0] === "y".charCodeAt(0);
  return isOp ? { origin: originPart(key.subarray(0, -8), 0), seq: seqOf(key) } : undefined;
}

/** `hash` is the SHA-256 of the register's bytes, in hex. */
export function unappliedRegisterRow(hash: string): Key {
  return text("Y", hash);
}

export function unappliedRegisters(): KeySpan {
  return allOf("Y");
}

export function logRow(dot: Dot): Key {
  return text("q", dot.origin) + number(dot.seq);
}

export function logFrom(origin: Origin, seq: number): KeySpan {
  return { from: logRow({ origin, seq }), to: under(text("q", origin)).to };
}

export function liveRow(dot: Dot): Key {
  return text("o", dot.origin) + number(dot.seq);
}

export function liveFrom(origin: Origin, seq: number): KeySpan {
  return { from: liveRow({ origin, seq }), to: under(text("o", origin)).to };
}

/** The number at the end of a log or live key. */
export function seqOf(key: Uint8Array): number {
  return Number(bufferOf(key).readBigUInt64BE(key.byteLength - 8));
}

export function blobRow(digest: Digest): Key {
  return text("b", digest);
}

/** The blobs after `after` that are durable here. */
export function blobs(after: Digest | undefined): KeySpan {
  const all = allOf("b");
  return after === undefined ? all : { from: justAfter(text("b", after)), to: all.to };
}

export function blobBytesRow(digest: Digest): Key {
  return text("B", digest);
}

/** Spans the blobs that are durable here, the bytes of small ones, and the repositories that were given a blob. */
export function smallBlobs(): readonly KeySpan[] {
  return ["b", "B", "l"].map((letter) => allOf(letter));
}

export function garbageRow(digest: Digest): Key {
  return text("g", digest);
}

export function purgeNoticeRow(digest: Digest): Key {
  return text("F", digest);
}

export function allPurgeNotices(): KeySpan {
  return allOf("F");
}

export function allGarbage(): KeySpan {
  return allOf("g");
}

/** The ends of a blob's pins for clients and for peers, and of its lease; and its last use. No row is read to write. */
export const BLOB_TIMES = ["client", "peer", "lease", "used"] as const;
export type BlobTime = (typeof BLOB_TIMES)[number];

export function blobTimeRow(digest: Digest, time: BlobTime): Key {
  return text("G", digest, time);
}

export function allContents(): KeySpan {
  return allOf("M");
}

export function allNamers(): KeySpan {
  return allOf("r");
}

export function allBlobLinks(): KeySpan {
  return allOf("l");
}

export function lostBlobRow(digest: Digest): Key {
  return text("z", digest);
}

export function removedBlobRow(digest: Digest): Key {
  return text("X", digest);
}

export function removedBlobs(): KeySpan {
  return allOf("X");
}

export function lostBlobs(): KeySpan {
  return allOf("z");
}

export function announcedRow(repo: RepositoryName, digest: Digest): Key {
  return text("A", repo, digest);
}

export function blobLinkRow(repo: RepositoryName, digest: Digest): Key {
  return text("l", repo, digest);
}

/** Spans the links of the repositories after `repo`, or of all. */
export function blobLinksAfter(repo: RepositoryName | undefined): KeySpan {
  const all = under(text("l"));
  return repo === undefined ? all : { from: under(text("l", repo)).to, to: all.to };
}

export function quotaPartRow(ledger: string, digest: Digest): Key {
  return text("$", ledger, digest);
}

export function quotaManifestRow(ledger: string, repo: RepositoryName, digest: Digest): Key {
  return text("$", ledger, repo, digest);
}

/** Spans the rows of one ledger, or of all. */
export function quotaRows(ledger?: string): KeySpan {
  return under(text("$", ledger));
}

export function vulnerabilityBlockRow(lastName: string): Key {
  return text("%", lastName);
}

/** Begins with the block that has the name, or would have it. */
export function vulnerabilityBlocksFrom(name: string): KeySpan {
  return { from: vulnerabilityBlockRow(name), to: allOf("%").to };
}

export function uploadRow(id: string): Key {
  return foreign("u", id);
}

export function allUploads(): KeySpan {
  return allOf("u");
}

export function eventRow(seq: number): Key {
  return text("V") + number(seq);
}

export function eventsFrom(seq: number): KeySpan {
  return { from: eventRow(seq), to: allOf("V").to };
}

export function eventRejectionsRow(consumer: string): Key {
  return text("W", "rejections", consumer);
}

export function eventConsumerRow(consumer: string): Key {
  return text("W", "consumer", consumer);
}

export function changesRow(end: number): Key {
  return text("#") + number(end);
}

/** Spans the rows that end after `start`, and no later than `end`. */
export function changesBetween(start: number, end: number): KeySpan {
  return { from: changesRow(start + 1), to: changesRow(end + 1) };
}

export function pendingImageRow(subscriber: string, repo: RepositoryName, digest: Digest): Key {
  return text("?", subscriber, repo, digest);
}

export function pendingImages(subscriber: string): KeySpan {
  return under(text("?", subscriber));
}

export function memberRow(node: NodeId): Key {
  return text("n", node);
}

export function allMembers(): KeySpan {
  return allOf("n");
}

/** The first key that can follow `key`. */
export function justAfter(key: Key): Key {
  return `${key}\0`;
}

/** Letters of the live index and the logs. Their rows are many, and no cached answer depends on a scan of them. */
const UNGROUPED = ["o", "q", "V", "#", "$", "%", "?", "@"];

/** Returns the letter and the first part of a key. */
export function groupOf(name: Key): string | undefined {
  if (UNGROUPED.includes(name.charAt(0))) return undefined;
  return throughPartAt(name, 0);
}

/** Like `groupOf`, but each history is a group: one transaction may write and scan thousands in a repository. */
export function writeGroupOf(name: Key): string | undefined {
  return name.startsWith("c") ? throughPartAt(name, name.indexOf("\0") + 1) : groupOf(name);
}

/**
 * Returns the prefix that a key shares with its family: rows that are scanned together, and of which there are mostly
 * none or one. They are what names a digest, the tags at a manifest, and a repository's attachments and blob registers.
 */
export function familyOf(name: Key): Key | undefined {
  const letter = name.charAt(0);
  const first = "rfxTt".includes(letter) ? name.indexOf("\0") + 1 : 0;
  if (first === 0) return undefined;
  if (letter === "t") return name.startsWith("sha256-", first) ? `${name.slice(0, first)}sha256-` : undefined;
  const end = letter === "T" ? name.indexOf("\0", first) + 1 : first;
  return end === 0 ? undefined : name.slice(0, end);
}

export function membersOf(family: Key): KeySpan {
  return under(family);
}

function throughPartAt(name: Key, start: number): string | undefined {
  // A span over a whole group ends in a 1 where its keys have the zero.
  const zero = name.indexOf("\0", start);
  if (zero >= 0) return name.slice(0, zero);
  return name.endsWith("\u0001") ? name.slice(0, -1) : undefined;
}
