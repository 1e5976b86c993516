/** Client of the running lab's control API, for other processes of the same user. */

import { setTimeout as sleep } from "node:timers/promises";
import type { LabStatus } from "../../../cluster-sim/lab/control.ts";
import type { RequestPage } from "../../../cluster-sim/lab/request-log.ts";
import { isAlive, type LabState, readLabState } from "../../../cluster-sim/lab/state-file.ts";
import { isJsonArray, isJsonObject } from "../../../shared/encoding/json.ts";
import { RegistryHttpClient } from "../../platform/registry-client/client.ts";
import type { HttpRequest } from "../../platform/registry-client/http/message.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import type { Session } from "../terminal/session.ts";

/** Long enough for a restart, which is answered only when the node is ready. */
const TIMEOUT_MS = 60_000;
const RESPONSE_BYTES_MAX = 1024 * 1024;
const DOWN_MS_MAX = 60_000;
const POLL_MS = 50;
const EXIT_POLLS_MAX = 20;

export async function findLab(session: Session): Promise<LabControl | undefined> {
  const state = await readLabState(session.environment);
  if (state === undefined) return undefined;
  if (state.control === "") throw startingError(state);
  return new LabControl(state, session);
}

export class LabControl {
  readonly #state: LabState;
  readonly #session: Session;
  readonly #http = new RegistryHttpClient({ idleMs: TIMEOUT_MS });

  constructor(state: LabState, session: Session) {
    this.#state = state;
    this.#session = session;
  }

  get pid(): number {
    return this.#state.pid;
  }

  get nodes(): LabState["nodes"] {
    return this.#state.nodes;
  }

  async status(signal: AbortSignal): Promise<LabStatus> {
    const value = await this.#send({ method: "GET", url: this.#url("status") }, signal);
    if (isLabStatus(value)) return value;
    throw badResponseError(this.#url("status"));
  }

  async takeRequests(signal: AbortSignal): Promise<RequestPage> {
    const value = await this.#post("requests", {}, signal);
    if (isRequestPage(value)) return value;
    throw badResponseError(this.#url("requests"));
  }

  async resetLoad(signal: AbortSignal): Promise<void> {
    await this.#post("reset", {}, signal);
  }

  /** Sets the regions whose load balancers also receive generated load, and starts those balancers if needed. */
  async setClients(regions: readonly string[], signal: AbortSignal): Promise<void> {
    await this.#post("clients", { regions }, signal);
  }

  /** Runs a command as the lab's prompt would, and returns what the prompt would show. */
  async perform(words: readonly string[], signal: AbortSignal): Promise<string> {
    const value = await this.#post("command", { words }, signal);
    const done = isJsonObject(value) ? value["done"] : undefined;
    if (typeof done === "string") return done;
    throw badResponseError(this.#url("command"));
  }

  /** Stops the lab, and waits for its process to exit. */
  async down(signal: AbortSignal): Promise<void> {
    await this.#post("down", {}, signal);
    const endMs = performance.now() + DOWN_MS_MAX;
    while ((await readLabState(this.#session.environment))?.pid === this.pid) {
      if (performance.now() > endMs) throw stopTimeoutError(this.pid);
      await sleep(POLL_MS, undefined, { signal });
    }
    // The lab has released everything by now; only its process may still be about to end.
    for (let polls = 0; polls < EXIT_POLLS_MAX && isAlive(this.pid); polls += 1) {
      await sleep(POLL_MS, undefined, { signal });
    }
  }

  async #post(path: string, document: object, signal: AbortSignal): Promise<unknown> {
    const body = { kind: "bytes", bytes: Buffer.from(JSON.stringify(document)) } as const;
    const headers = { "content-type": "application/json" };
    return await this.#send({ method: "POST", url: this.#url(path), headers, body }, signal);
  }

  async #send(request: HttpRequest, signal: AbortSignal): Promise<unknown> {
    const response = await this.#http.send(request, signal);
    const value: unknown = JSON.parse(Buffer.from(await response.bytes(RESPONSE_BYTES_MAX)).toString("utf8"));
    if (response.status < 300) return value;
    if (response.status === 404) throw badResponseError(request.url);
    const error = isJsonObject(value) ? value["error"] : undefined;
    throw new CliError({
      exitCode: response.status === 400 ? EXIT.usage : EXIT.failed,
      what: typeof error === "string" ? error : `the lab answered ${response.status}`,
      hint:
        response.status === 400
          ? "meridian lab --help lists the commands"
          : "meridian lab status shows where the logs are",
    });
  }

  #url(path: string): URL {
    return new URL(`http://${this.#state.control}/${path}`);
  }
}

/** Checks only the top level: the answer comes from a lab of the same user, and normally of the same version. */
function isLabStatus(value: unknown): value is LabStatus {
  return (
    isJsonObject(value) && isJsonArray(value["nodes"]) && isJsonArray(value["links"]) && isJsonObject(value["load"])
  );
}

function isRequestPage(value: unknown): value is RequestPage {
  return isJsonObject(value) && isJsonArray(value["records"]);
}

function badResponseError(url: URL): CliError {
  return new CliError({
    exitCode: EXIT.failed,
    what: "the lab sent a response that this version does not understand",
    where: url.href,
    hint: "stop it with the version of meridian that started it",
  });
}

function startingError({ pid }: LabState): CliError {
  return new CliError({
    exitCode: EXIT.conflict,
    what: `process ${pid} is already starting a lab`,
    hint: "try again in a moment",
  });
}

function stopTimeoutError(pid: number): CliError {
  return new CliError({
    exitCode: EXIT.timedOut,
    what: `the lab (process ${pid}) did not stop within a minute`,
    hint: `kill ${pid} stops it and its nodes`,
  });
}
