/**
 * Groups the requests to a repository into pushes, to tell a layer that waits for its manifest from one that was left
 * behind. Clients name no push and do not say when they give up. So a push is a run of requests without a long silence.
 * One that was refused for lack of room takes in no new uploads, or its retries would keep its leftovers for good.
 */
import { LRUCache } from "lru-cache";
import { UPLOAD_ABANDONED_MS, UPLOAD_SESSIONS_MAX } from "../../../shared/limits.ts";
import type { RepositoryName } from "../../../shared/oci/reference.ts";
import type { Clock } from "../../ports/clock.ts";

const CACHE_OPTIONS = { maxSize: UPLOAD_SESSIONS_MAX, sizeCalculation: () => 1 };

export type Push = {
  readonly repo: RepositoryName;
  heardMs: number;
  /** Requests that are running. */
  requests: number;
  /** False while this node only gets copies from it. */
  hasClientHere: boolean;
  wasRefused: boolean;
};

export class Pushes {
  readonly #clock: Clock;
  readonly #latest = new LRUCache<RepositoryName, Push>(CACHE_OPTIONS);
  readonly #ofSession = new LRUCache<string, Push>(CACHE_OPTIONS);

  constructor({ clock }: { readonly clock: Clock }) {
    this.#clock = clock;
  }

  /** Returns the push that a request belongs to, which counts as heard from. */
  join(repo: RepositoryName, from: "client" | "peer", session?: string): Push {
    const own = session === undefined ? undefined : this.#ofSession.get(session);
    const push = own?.repo === repo ? own : this.#current(repo);
    this.hear(push);
    push.hasClientHere ||= from === "client";
    if (session !== undefined) this.#ofSession.set(session, push);
    return push;
  }

  hear(push: Push): void {
    push.heardMs = this.#clock.monotonicMs();
  }

  /** Runs a request of the push. */
  async during<Result>(push: Push, request: () => Promise<Result>): Promise<Result> {
    push.requests += 1;
    try {
      return await request();
    } finally {
      push.requests -= 1;
      this.hear(push);
    }
  }

  silenceMs({ requests, heardMs }: Push): number {
    return requests > 0 ? 0 : this.#clock.monotonicMs() - heardMs;
  }

  isOver(push: Push): boolean {
    return this.silenceMs(push) >= UPLOAD_ABANDONED_MS;
  }

  #current(repo: RepositoryName): Push {
    const latest = this.#latest.get(repo);
    if (latest !== undefined && !latest.wasRefused && !this.isOver(latest)) return latest;
    const push = { repo, heardMs: 0, requests: 0, hasClientHere: false, wasRefused: false };
    this.#latest.set(repo, push);
    return push;
  }
}
