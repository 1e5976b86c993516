/**
 * Checks the order in which a node syncs what it writes, in a recording of its system calls. What a power cut may leave
 * depends on the file system, but these rules hold on all of them:
 *
 *   - a file gets its final name only after its bytes are synced, and a folder only after everything in it is
 *   - the journal mentions a blob only after this process has synced the blob's name and that of its folder
 *   - the store is written only after its own name is synced
 *   - the store is written only after the journal is synced
 *   - a client is told of success only after the batches with its changes are synced. The node's own batches, such as
 *     the event that an image is resident, may be under way at that moment
 *   - the format changes only after the name of the backup is synced
 *   - a file of the journal is deleted only after the names of those that replace it are synced
 *
 * Only one client may be active, with one request at a time: with several, an unsynced name may belong to another
 * request.
 */
import { basename, dirname } from "node:path";
import { keysWrittenBy } from "../harness/traced-batch.ts";

const WHOLE = /^(?<thread>\d+) +(?<call>\w+)\((?<rest>.*)\) += (?<result>-?\d+)/;
const BEGUN = /^(?<thread>\d+) +(?<call>\w+)\((?<rest>.*) <unfinished \.\.\.>/;
const ENDED = /^(?<thread>\d+) +<\.\.\. (?<call>\w+) resumed>.* = (?<result>-?\d+)/;
const DESCRIPTOR = /^\d+<(?<path>[^>]*)>/;
const PATH = /"(?<path>[^"]*)"/g;
/** End of the write by which the node flushes the store in the background. It has no batch, and may come any time. */
const FLUSH = /, 22$/;
/** The key of a durable blob, as it stands in the journal. */
const MENTION = /bsha(?<bits>\d+):(?<hex>[0-9a-f]+)/g;
/** Rows that a node writes unasked: events, its clocks and state, the use of blobs, background work. See `schema/keys.ts`. */
const OWN_ROW = /^[AVWEIKLNQGZOjs#?@$&*]/;
const BACKUP = /\.backup$/;
const SUCCESS = /"HTTP\/1\.1 2\d\d/;
/** Unlike the answers about an upload, that to a delete names no location. */
const DELETED = /"HTTP\/1\.1 202 (?!.*Location: )/;
const CREATED = /"HTTP\/1\.1 201 .*Docker-Content-Digest: (?<digest>\w+:[0-9a-f]+)/;

/** Returns what is wrong in `recording`, made by `recordingTo`, of a node with its data in `data`. */
export function orderFaults(recording: string, data: string): readonly string[] {
  const order = new SyncOrder(data);
  const underWay = new Map<string, { readonly call: string; readonly rest: string; readonly at: number }>();
  for (const [at, line] of recording.split("\n").entries()) {
    const whole = WHOLE.exec(line)?.groups;
    const begun = whole === undefined ? BEGUN.exec(line)?.groups : undefined;
    const ended = ENDED.exec(line)?.groups;
    const { thread = "", call = "", rest = "", result } = whole ?? begun ?? ended ?? {};
    if (ended !== undefined) {
      const first = underWay.get(thread);
      if (first !== undefined && result === "0") order.ended(first.call, first.rest, first.at);
    } else {
      underWay.set(thread, { call, rest, at });
      if (result === undefined || Number(result) >= 0) order.begun(call, rest, at);
      if (whole !== undefined && result === "0") order.ended(call, rest, at);
    }
  }
  return order.faults;
}

class SyncOrder {
  readonly faults: string[] = [];
  readonly #data: string;
  /** Files with unsynced bytes, and names in unsynced folders, each with the line that last changed it. */
  readonly #bytes = new Map<string, number>();
  readonly #names = new Map<string, number>();
  readonly #syncedFolders = new Set<string>();
  /** Segments with unsynced changes of a client, likewise. */
  readonly #changes = new Map<string, number>();
  /** The keys of the client's changes since its last answer. */
  readonly #changedKeys: string[] = [];

  constructor(data: string) {
    this.#data = data;
  }

  begun(call: string, rest: string, at: number): void {
    const descriptor = DESCRIPTOR.exec(rest)?.groups?.["path"] ?? "";
    const paths = [...rest.matchAll(PATH)].map(({ groups }) => groups?.["path"] ?? "");
    if (call.startsWith("write") || call.startsWith("pwrite")) this.#written(descriptor, rest, at);
    else if (call.startsWith("rename")) this.#renamed(paths, at);
    else if (call.startsWith("unlink")) this.#removed(paths[0] ?? "");
    else if (call.startsWith("mkdir")) this.#names.set(paths[0] ?? "", at);
    else if (call === "openat") this.#found(paths[0] ?? "", at);
  }

  /** A sync covers what was changed before it began. */
  ended(call: string, rest: string, began: number): void {
    if (call !== "fsync" && call !== "fdatasync") return;
    const synced = DESCRIPTOR.exec(rest)?.groups?.["path"] ?? "";
    for (const files of [this.#bytes, this.#changes]) if ((files.get(synced) ?? began) < began) files.delete(synced);
    for (const [name, at] of this.#names) if (dirname(name) === synced && at < began) this.#names.delete(name);
    this.#syncedFolders.add(synced);
  }

  /** A name that exists may still be unsynced: an earlier process may have created it and died. */
  #found(path: string, at: number): void {
    if (!path.startsWith(`${this.#data}/blobs/sha`)) return;
    for (const name of [path, dirname(path)]) {
      if (!this.#names.has(name) && !this.#syncedFolders.has(dirname(name))) this.#names.set(name, at);
    }
  }

  #written(path: string, rest: string, at: number): void {
    if (path.startsWith("socket:") && SUCCESS.test(rest)) this.#answered(rest);
    // LevelDB writes `LOG` for people, and never reads it.
    if (!path.startsWith(this.#data) || basename(path) === "LOG") return;
    if (path.startsWith(`${this.#data}/journal/segment`)) this.#appended(path, rest, at);
    if (dirname(path) === `${this.#data}/meta` && this.#names.has(dirname(path))) {
      this.#find("the store was written before its name was synced");
    }
    if (path.startsWith(`${this.#data}/meta/`) && path.endsWith(".log") && !FLUSH.test(rest)) {
      const unsynced = this.#unsyncedJournal();
      if (unsynced.length > 0) this.#find(`the store was written before the journal was synced: ${unsynced.join()}`);
    }
    this.#bytes.set(path, at);
  }

  #answered(text: string): void {
    const unsynced = [...this.#changes.keys()];
    if (unsynced.length > 0) this.#find(`a client was answered before the journal was synced: ${unsynced.join()}`);
    const keys = this.#changedKeys.splice(0);
    if (DELETED.test(text) && keys.length === 0) this.#find("a client was answered before the journal had its delete");
    const digest = CREATED.exec(text)?.groups?.["digest"];
    if (digest !== undefined && !keys.some((key) => key.includes(digest))) {
      this.#find(`a client was answered before the journal had ${digest}`);
    }
  }

  #appended(segment: string, text: string, at: number): void {
    this.#mentioned(text);
    const keys = keysWrittenBy(text).filter((key) => !OWN_ROW.test(key));
    if (keys.length > 0) this.#changes.set(segment, at);
    this.#changedKeys.push(...keys);
  }

  #mentioned(text: string): void {
    for (const { groups } of text.matchAll(MENTION)) {
      const { bits = "", hex = "" } = groups ?? {};
      const folder = `${this.#data}/blobs/sha${bits}/${hex.slice(0, 2)}`;
      for (const name of [folder, `${folder}/${hex}`]) {
        if (this.#names.has(name)) this.#find(`${name} was mentioned before its name was synced`);
      }
    }
  }

  #renamed([from = "", to = ""]: readonly string[], at: number): void {
    if (!to.startsWith(this.#data)) return;
    const isUnbacked = to === `${this.#data}/format.json` && [...this.#names.keys()].some((name) => BACKUP.test(name));
    if (isUnbacked) this.#find("the format changed before the name of the backup was synced");
    this.#names.delete(from);
    if (forget(this.#bytes, from)) this.#find(`${to} got its name before its bytes were synced`);
    if (forget(this.#names, from)) this.#find(`${to} got its name before the names in it were synced`);
    this.#found(to, at);
    this.#names.set(to, at);
  }

  #removed(path: string): void {
    const isJournal = dirname(path) === `${this.#data}/journal`;
    const replaces = [...this.#names.keys()].filter((name) => dirname(name) === dirname(path));
    if (isJournal && replaces.length > 0) {
      this.#find(`${basename(path)} went before the name of what replaces it was synced`);
    }
    this.#bytes.delete(path);
    this.#changes.delete(path);
    this.#names.delete(path);
  }

  #unsyncedJournal(): readonly string[] {
    return [...this.#bytes.keys()].filter((path) => path.startsWith(`${this.#data}/journal/segment`));
  }

  #find(fault: string): void {
    this.faults.push(fault.replaceAll(`${this.#data}/`, ""));
  }
}

/** Removes `path` and everything below it. @returns whether there was anything. */
function forget(changed: Map<string, number>, path: string): boolean {
  const forgotten = [...changed.keys()].filter((name) => name === path || name.startsWith(`${path}/`));
  for (const name of forgotten) changed.delete(name);
  return forgotten.length > 0;
}
