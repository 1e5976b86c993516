/**
 * `upstreamAuthFile`: credentials in the form of Docker's config.json. While the file is broken, its last good content
 * stays in use. No message quotes the file or what a helper has printed.
 */
import { isDeepStrictEqual } from "node:util";
import { LRUCache } from "lru-cache";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { jsonIn } from "../../../shared/encoding/json-in.ts";
import { decodeText } from "../../../shared/encoding/text.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Clock } from "../../ports/clock.ts";
import { readSecretFile } from "../files/secret-file.ts";
import type { Environment } from "../outbound/choose-proxy.ts";
import type { Credentials } from "../registry-client/auth/credentials.ts";
import { credentialsIn, entryFor, helperFor, keyOf, objectOf } from "../registry-client/auth/docker-config.ts";

const RELOAD_MS = 2_000;
const HELPER_MS_MAX = 15_000;
const ANSWERS_MAX = 256;
const ANSWER_AGE_MS_MAX = 10 * 60_000;
/** Every mistyped name draws a 401, and must not start a process. */
const ANSWER_AGE_MS_MIN = 5_000;

type Deps = { readonly environment: Environment; readonly clock: Clock };
type Answer = {
  readonly askedMs: number;
  readonly credentials: Promise<Credentials | undefined>;
  failure?: UpstreamError;
};

export class AuthFile {
  readonly #path: string;
  readonly #deps: Deps;
  /** By host. */
  readonly #answers = new LRUCache<string, Answer>({ max: ANSWERS_MAX, ttl: ANSWER_AGE_MS_MAX });
  #config: JsonObject = {};

  constructor(path: string, deps: Deps) {
    this.#path = path;
    this.#deps = deps;
  }

  /** @throws when the file cannot be used. */
  async reload(): Promise<void> {
    const config = objectOf(await readChecked(this.#path));
    if (isDeepStrictEqual(config, this.#config)) return;
    this.#config = config;
    this.#answers.clear();
  }

  /** Adds the worker that reloads the file. It fails while the file is broken, or a helper's last run has failed. */
  watch(workers: Pick<Workers, "every">): void {
    const work = async (): Promise<void> => {
      await this.reload();
      for (const { failure } of this.#answers.values()) if (failure !== undefined) throw failure;
    };
    workers.every(RELOAD_MS, { name: "upstream-auth", work, retryMs: () => RELOAD_MS });
  }

  /** @throws {UpstreamError} when the host's helper fails. */
  async find(host: string): Promise<Credentials | undefined> {
    const hasFailed = this.#answers.get(host)?.failure !== undefined;
    return await this.#noOlderThan(hasFailed ? ANSWER_AGE_MS_MIN : ANSWER_AGE_MS_MAX, host);
  }

  /** Like `find`, after the host has refused a request. */
  async findAgain(host: string): Promise<Credentials | undefined> {
    // The worker reports a broken file.
    await this.reload().catch(() => undefined);
    return await this.#noOlderThan(ANSWER_AGE_MS_MIN, host);
  }

  async #noOlderThan(ageMs: number, host: string): Promise<Credentials | undefined> {
    const nowMs = this.#deps.clock.monotonicMs();
    let answer = this.#answers.get(host);
    if (answer === undefined || nowMs - answer.askedMs >= ageMs) {
      answer = { askedMs: nowMs, credentials: this.#ask(host) };
      this.#answers.set(host, answer);
    }
    try {
      return await answer.credentials;
    } catch (cause) {
      if (cause instanceof UpstreamError) answer.failure = cause;
      throw cause;
    }
  }

  async #ask(host: string): Promise<Credentials | undefined> {
    const context = { environment: this.#deps.environment, signal: AbortSignal.timeout(HELPER_MS_MAX) };
    const helper = helperFor(host, this.#config, context);
    const fromHelper = await helper?.get(keyOf(host)).catch((cause: unknown) => {
      const problem = messageOf(cause).endsWith("is not on PATH") ? "is not on PATH" : `failed for ${host}`;
      throw new UpstreamError("unreachable", `${helper.program}, which upstreamAuthFile names, ${problem}`);
    });
    return fromHelper ?? credentialsIn(objectOf(entryFor(host, this.#config["auths"])));
  }
}

async function readChecked(path: string): Promise<unknown> {
  const bytes = await readSecretFile(path).catch((cause: unknown) => {
    throw new Error(`cannot use upstreamAuthFile: ${messageOf(cause)}`);
  });
  const config = jsonIn(Buffer.from(decodeText(bytes).trim()));
  const problem = isJsonObject(config) ? problemOf(config) : "is not a JSON object";
  if (problem !== undefined) throw new Error(`cannot use upstreamAuthFile: ${path} ${problem}`);
  return config;
}

/** Finds mistakes that Docker ignores. They would make the node an anonymous client, with lower rate limits. */
function problemOf(config: JsonObject): string | undefined {
  const { auths = {}, credHelpers = {}, credsStore = "" } = config;
  if (Object.keys(config).length > 0 && !["auths", "credHelpers", "credsStore"].some((key) => key in config)) {
    return "has none of auths, credHelpers and credsStore";
  }
  if (!isJsonObject(auths) || !isJsonObject(credHelpers)) return "must have objects as auths and credHelpers";
  if ([credsStore, ...Object.values(credHelpers)].some((name) => typeof name !== "string")) {
    return "must have names of programs in credsStore and credHelpers";
  }
  const index = Object.values(auths).findIndex((entry) => !isUsable(entry));
  return index < 0 ? undefined : `has no user and password in entry ${index + 1} of auths`;
}

/** Docker leaves an entry without a secret for a host whose credentials are with a helper. */
function isUsable(entry: unknown): boolean {
  if (!isJsonObject(entry)) return false;
  const isEmpty = Object.entries(entry).every(([key, value]) => key === "email" || value === "");
  return isEmpty || credentialsIn(entry) !== undefined;
}
