/** Implements `grpc.health.v1`, which is too small to justify a dependency. Callers need not identify themselves. */
import { type ServerWritableStream, status } from "@grpc/grpc-js";
import type { HealthHandlers } from "../../../proto/gen/grpc/health/v1/Health.ts";
import type { HealthCheckRequest__Output } from "../../../proto/gen/grpc/health/v1/HealthCheckRequest.ts";
import type { HealthCheckResponse } from "../../../proto/gen/grpc/health/v1/HealthCheckResponse.ts";

type Watcher = ServerWritableStream<HealthCheckRequest__Output, HealthCheckResponse>;

const WATCH_PERIOD_MS = 250;

export class HealthService {
  readonly #services: ReadonlySet<string>;
  readonly #watchers = new Map<Watcher, NodeJS.Timeout | undefined>();
  readonly #isReady: () => boolean;
  #isServing = true;

  /** `services` are full names, with the package. */
  constructor(services: readonly string[], isReady: () => boolean) {
    this.#isReady = isReady;
    // The empty name stands for the server as a whole.
    this.#services = new Set(["", ...services]);
  }

  handlers(): HealthHandlers {
    return {
      Check: (call, respond) => {
        if (this.#services.has(call.request.service)) respond(null, this.#response());
        else respond({ code: status.NOT_FOUND, details: "this server has no such service" });
      },
      Watch: (call) => {
        const isKnown = this.#services.has(call.request.service);
        call.write(isKnown ? this.#response() : { status: "SERVICE_UNKNOWN" });
        if (!this.#isServing) {
          call.end();
          return;
        }
        const timer = isKnown ? this.#sendChanges(call) : undefined;
        this.#watchers.set(call, timer);
        call.once("cancelled", () => {
          clearInterval(timer);
          this.#watchers.delete(call);
        });
      },
    };
  }

  /** Switches to NOT_SERVING, notifies all watchers and ends their calls. */
  stop(): void {
    this.#isServing = false;
    for (const [watcher, timer] of this.#watchers) {
      clearInterval(timer);
      if (this.#services.has(watcher.request.service)) watcher.write(this.#response());
      watcher.end();
    }
    this.#watchers.clear();
  }

  #sendChanges(watcher: Watcher): NodeJS.Timeout {
    let wasReady = this.#isReady();
    return setInterval(() => {
      if (this.#isReady() === wasReady) return;
      wasReady = !wasReady;
      watcher.write(this.#response());
    }, WATCH_PERIOD_MS).unref();
  }

  #response(): HealthCheckResponse {
    return { status: this.#isServing && this.#isReady() ? "SERVING" : "NOT_SERVING" };
  }
}
