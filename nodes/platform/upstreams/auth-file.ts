/**
 * `upstreamAuthFile`: credentials in the form of Docker's config.json. While the file is broken, its last good content
 * stays in use. No message quotes the file or what a helper has printed.
 */
import { isDeepStrictEqual } from "node:util";
import { LRUCache } from "lru-cache";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Workers } from "../../cluster/runtime/worker.ts";
import type { Clock } from "../../ports/clock.ts";
import { readTextFile } from "../files/secret-file.ts";
import type { Environment } from "../outbound/choose-proxy.ts";
import { closestEntry, keyOf } from "../registry-client/auth/auth-entries.ts";
import { CredentialHelper } from "../registry-client/auth/credential-helper.ts";
import type { Credentials } from "../registry-client/auth/credentials.ts";
import { credentialsIn, objectOf } from "../registry-client/auth/docker-config.ts";

const RELOAD_MS = 2_000;
const HELPER_MS_MAX = 15_000;
const RESULTS_MAX = 256;
/** A credential helper runs again after this long, or when the upstream has rejected its result. */
const RESULT_AGE_MS_MAX = 10 * 60_000;
/** Minimum time between runs of a helper. Every mistyped image name gets a 401, which must not spawn a process. */
const RESULT_AGE_MS_MIN = 5_000;

type Deps = { readonly environment: Environment; readonly clock: Clock };
type HelperResult = {
  readonly startedMs: number;
  readonly credentials: Promise<Credentials | undefined>;
  /** Whether the helper has no credentials for the host. */
  isEmpty: boolean;
  failure?: UpstreamError;
};

export class AuthFile {
  readonly #path: string;
  readonly #deps: Deps;
  /** Cached results of credential helpers, by helper and host. */
  readonly #results = new LRUCache<string, HelperResult>({ max: RESULTS_MAX, ttl: RESULT_AGE_MS_MAX });
  #config: JsonObject = {};

  constructor(path: string, deps: Deps) {
    this.#path = path;
    this.#deps = deps;
  }

  /** @throws when the file cannot be used. */
  async reload(): Promise<void> {
    const config = await readChecked(this.#path);
    if (isDeepStrictEqual(config, this.#config)) return;
    this.#config = config;
    this.#results.clear();
  }

  /** Adds the worker that reloads the file. It fails while the file is broken, or a helper's last run has failed. */
  watch(workers: Pick<Workers, "every">): void {
    const work = async (): Promise<void> => {
      await this.reload();
      for (const { failure } of this.#results.values()) if (failure !== undefined) throw failure;
    };
    workers.every(RELOAD_MS, { name: "upstream-auth", work, retryMs: () => RELOAD_MS });
  }

  /** Returns the credentials for `repo` at `host`. @throws {UpstreamError} if the credential helper fails. */
  async find(host: string, repo: string): Promise<Credentials | undefined> {
    return await this.#find(host, repo, RESULT_AGE_MS_MAX);
  }

  /** Like `find`, but refreshes the credentials. Call it after the host has rejected them. */
  async refresh(host: string, repo: string): Promise<Credentials | undefined> {
    // The worker reports a broken file.
    await this.reload().catch(() => undefined);
    return await this.#find(host, repo, RESULT_AGE_MS_MIN);
  }

  /** Returns the source of the credentials that `find` last returned: a key in `auths`, or a helper's name. */
  entryUsedFor(host: string, repo: string): string | undefined {
    const { key, helper } = this.#sourcesFor(host, repo);
    const isFromHelper = helper !== undefined && this.#results.peek(`${helper} ${host}`)?.isEmpty === false;
    return isFromHelper ? `docker-credential-${helper}` : key;
  }

  async #find(host: string, repo: string, ageMsMax: number): Promise<Credentials | undefined> {
    const { key, helper } = this.#sourcesFor(host, repo);
    const inline = key === undefined ? undefined : credentialsIn(objectOf(objectOf(this.#config["auths"])[key]));
    return (helper === undefined ? undefined : await this.#cachedHelperResult(helper, host, ageMsMax)) ?? inline;
  }

  /** A credential helper takes precedence, unless the matching key in `auths` has a longer path. */
  #sourcesFor(host: string, repo: string): { readonly key: string | undefined; readonly helper: string | undefined } {
    const [auths, helpers] = [objectOf(this.#config["auths"]), objectOf(this.#config["credHelpers"])];
    const usable = Object.keys(auths).filter((key) => credentialsIn(objectOf(auths[key])) !== undefined);
    const [inline, named] = [closestEntry(usable, host, repo), closestEntry(Object.keys(helpers), host, repo)];
    const helper = named === undefined ? this.#config["credsStore"] : helpers[named.key];
    const useHelper = (inline?.depth ?? 0) <= Math.max(0, named?.depth ?? 0);
    return {
      key: inline?.key,
      helper: useHelper && typeof helper === "string" && helper !== "" ? helper : undefined,
    };
  }

  async #cachedHelperResult(helper: string, host: string, ageMsMax: number): Promise<Credentials | undefined> {
    const [key, nowMs] = [`${helper} ${host}`, this.#deps.clock.monotonicMs()];
    let result = this.#results.get(key);
    const ttlMs = result?.failure === undefined ? ageMsMax : RESULT_AGE_MS_MIN;
    if (result === undefined || nowMs - result.startedMs >= ttlMs) {
      result = { startedMs: nowMs, credentials: this.#runHelper(helper, host), isEmpty: result?.isEmpty ?? false };
      this.#results.set(key, result);
    }
    try {
      const credentials = await result.credentials;
      result.isEmpty = credentials === undefined;
      return credentials;
    } catch (cause) {
      if (cause instanceof UpstreamError) result.failure = cause;
      throw cause;
    }
  }

  async #runHelper(name: string, host: string): Promise<Credentials | undefined> {
    const context = { environment: this.#deps.environment, signal: AbortSignal.timeout(HELPER_MS_MAX) };
    const helper = new CredentialHelper(name, context);
    return await helper.get(keyOf(host)).catch((cause: unknown) => {
      const problem = messageOf(cause).endsWith("is not on PATH") ? "is not on PATH" : `failed for ${host}`;
      throw new UpstreamError("unreachable", `${helper.program}, which upstreamAuthFile names, ${problem}`);
    });
  }
}

/** No error quotes the file, as the message of `JSON.parse` would. */
async function readChecked(path: string): Promise<JsonObject> {
  const text = await readTextFile(path).catch((cause: unknown) => {
    throw new Error(`cannot use upstreamAuthFile: ${messageOf(cause)}`);
  });
  const config = tryParseJson(Buffer.from(text.trim()));
  if (!isJsonObject(config)) throw new Error(`cannot use upstreamAuthFile: ${path} is not a JSON object`);
  const problem = problemOf(config);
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
  const unusable = Object.values(auths).findIndex((entry) => !isUsable(entry));
  return unusable < 0 ? undefined : `has no user and password in entry ${unusable + 1} of auths`;
}

/** Docker leaves an entry without a secret for a host whose credentials are with a helper. */
function isUsable(entry: unknown): boolean {
  if (!isJsonObject(entry)) return false;
  const isEmpty = Object.entries(entry).every(([key, value]) => key === "email" || value === "");
  return isEmpty || credentialsIn(entry) !== undefined;
}
