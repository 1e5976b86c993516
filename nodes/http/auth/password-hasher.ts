/**
 * Hashes passwords one at a time, round-robin across clients, on a dedicated thread. A flood of logins therefore takes
 * at most one core, and neither the event loop nor the thread pool that reads blobs.
 */

import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { LRUCache } from "lru-cache";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { FairQueue } from "../../../shared/collections/fair-queue.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { threadFile } from "../../../shared/package-files.ts";

/** 19 MiB and two passes. Source: OWASP, "Password Storage Cheat Sheet". */
const ARGON2_COST = "$argon2id$v=19$m=19456,t=2,p=1$";

export class PasswordHasher {
  readonly #queue = new FairQueue();
  readonly #threadMutex = new Mutex();
  /** Results for correct passwords: the hosts of a rollout log in with one password from many addresses. */
  readonly #matches = new LRUCache<string, string>({ max: 10_000 });
  #worker: Worker | undefined;

  async hash(password: string, client: string): Promise<string> {
    return await this.#enqueue(client, async () => await this.#crypt(password, newSetting()));
  }

  /**
   * Returns the first of `hashes` that `password` matches. A wrong password always costs a slow hash, even without one
   * to compare, so that guessing is slow and timing does not reveal which accounts exist.
   */
  async findMatch(password: string, hashes: readonly string[], client: string): Promise<string | undefined> {
    const key = hashSecret(JSON.stringify([hashes, password]));
    const known = this.#matches.get(key);
    if (known !== undefined) return known;
    return await this.#enqueue(client, async () => {
      // Another client may have presented the same password while this one waited.
      const match = this.#matches.get(key) ?? (await this.#compare(password, hashes));
      if (match !== undefined) this.#matches.set(key, match);
      return match;
    });
  }

  async close(): Promise<void> {
    await this.#threadMutex.run(async () => {
      await this.#worker?.terminate();
      this.#worker = undefined;
    });
  }

  async #enqueue<Result>(client: string, task: () => Promise<Result>): Promise<Result> {
    return await this.#queue.run(client, async () => await this.#threadMutex.run(task));
  }

  async #compare(password: string, hashes: readonly string[]): Promise<string | undefined> {
    if (hashes.length === 0) await this.#crypt(password, newSetting());
    for (const hash of hashes) {
      const isSlowHash = hash.startsWith("$");
      const computed = await this.#crypt(password, isSlowHash ? hash : newSetting());
      if (isSameHash(isSlowHash ? computed : hashSecret(password), hash)) return hash;
    }
    return undefined;
  }

  async #crypt(password: string, setting: string): Promise<string> {
    const worker = this.#worker ?? new Worker(threadFile("password-thread"));
    // A thread that fails is not used again.
    this.#worker = undefined;
    worker.postMessage([password, setting], []);
    const reply: readonly unknown[] = await once(worker, "message");
    worker.unref();
    this.#worker = worker;
    return String(reply[0]);
  }
}

function newSetting(): string {
  return `${ARGON2_COST}${randomBytes(16).toBase64({ omitPadding: true })}$`;
}

export function isSameHash(actual: string, expected: string | undefined): boolean {
  return actual.length === expected?.length && timingSafeEqual(Buffer.from(actual), Buffer.from(expected));
}
