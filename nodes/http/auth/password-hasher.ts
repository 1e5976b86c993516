/**
 * Hashes passwords one at a time, round-robin across clients, on a dedicated thread. A flood of logins therefore takes
 * at most one core, and neither the event loop nor the thread pool that reads blobs.
 */

import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { hashSecret } from "../../../shared/auth/secret-hash.ts";
import { FairQueue } from "../../../shared/collections/fair-queue.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { threadFile } from "../../../shared/package-files.ts";

/** 19 MiB and two passes. Source: OWASP, "Password Storage Cheat Sheet". */
const ARGON2_COST = "$argon2id$v=19$m=19456,t=2,p=1$";

export class PasswordHasher {
  readonly #queue = new FairQueue();
  readonly #threadMutex = new Mutex();
  #worker: Worker | undefined;

  async hash(password: string, client: string): Promise<string> {
    return await this.#crypt(password, `${ARGON2_COST}${randomBytes(16).toBase64({ omitPadding: true })}$`, client);
  }

  /** Always computes a slow hash, even without one to compare, so that timing does not reveal which accounts exist. */
  async verify(password: string, hash: string | undefined, client: string): Promise<boolean> {
    if (hash?.startsWith("$") === true) return isSameHash(await this.#crypt(password, hash, client), hash);
    await this.hash(password, client);
    return isSameHash(hashSecret(password), hash);
  }

  async close(): Promise<void> {
    await this.#threadMutex.run(async () => {
      await this.#worker?.terminate();
      this.#worker = undefined;
    });
  }

  async #crypt(password: string, setting: string, client: string): Promise<string> {
    const compute = async (): Promise<string> => {
      const worker = this.#worker ?? new Worker(threadFile("password-thread"));
      // A thread that fails is not used again.
      this.#worker = undefined;
      worker.postMessage([password, setting], []);
      const reply: readonly unknown[] = await once(worker, "message");
      worker.unref();
      this.#worker = worker;
      return String(reply[0]);
    };
    return await this.#queue.run(client, async () => await this.#threadMutex.run(compute));
  }
}

export function isSameHash(actual: string, expected: string | undefined): boolean {
  return actual.length === expected?.length && timingSafeEqual(Buffer.from(actual), Buffer.from(expected));
}
