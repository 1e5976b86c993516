/**
 * The signing keys of the OIDC issuers that are found by discovery. Every node fetches them ahead and stores them,
 * because clients may fail over to it, or it may restart, while an issuer is down. Stored keys are used only after a
 * fetch has failed, and a changed key set is stored as part of its fetch, so that a restart does not revive a key that
 * the issuer has withdrawn. The worker repeats a write that the disk has refused, also when the node stops, and logins
 * use the new keys meanwhile. Only a node that restarts before that write, while the issuer is down, uses the keys
 * that it stored last, which may include a withdrawn one, until the issuer answers or their day ends.
 */

import { isSecureUrl } from "../../../shared/auth/secure-url.ts";
import { singleFlight } from "../../../shared/collections/single-flight.ts";
import { isJsonArray, isJsonObject, type JsonObject } from "../../../shared/encoding/json.ts";
import { tryParseJson } from "../../../shared/encoding/try-parse-json.ts";
import { messageOf, RegistryError } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { type FetchedKeys, readState, saveState } from "../../storage/metadata/saved-state.ts";
import { detach, waitAtMost, withTimeout } from "../runtime/deadline.ts";
import type { Workers } from "../runtime/worker.ts";
import type { AccountDirectory } from "./account-directory.ts";

const POLL_MS = 2_000;
const FETCH_TIMEOUT_MS = 5_000;
/** How long a fetch, and so a login, waits for a changed key set to be stored. */
const SAVE_WAIT_MS = 1_000;
const REFRESH_MS = 5 * 60_000;
/** The least time between two fetches, after a failure or for an unknown key. */
const COOLDOWN_MS = 5_000;
const OUTAGE_MS_MAX = 24 * 3_600_000;

type IssuerKeysDeps = Pick<Ports, "clock" | "timers" | "httpFetch"> & {
  readonly metadata: Metadata;
  readonly workers: Workers;
};

type Attempt = { readonly monotonicMs: number; readonly failure: string | undefined };

export class IssuerKeys {
  readonly #deps: IssuerKeysDeps;
  readonly #fetched: Map<string, FetchedKeys>;
  /** The last fetch of each issuer by this process. */
  readonly #attempts = new Map<string, Attempt>();
  readonly #fetching = new Map<string, Promise<void>>();
  /** Counts the updates of `#fetched`. */
  #version = 0;
  #savedVersion = 0;

  static async open(deps: IssuerKeysDeps): Promise<IssuerKeys> {
    return new IssuerKeys(deps, new Map((await readState(deps.metadata, "issuer-keys"))?.issuers));
  }

  private constructor(deps: IssuerKeysDeps, fetched: Map<string, FetchedKeys>) {
    this.#deps = deps;
    this.#fetched = fetched;
  }

  /** @throws {RegistryError} `UNAVAILABLE` when the issuer has not answered for a day, or never. */
  async current(issuer: string): Promise<FetchedKeys["keys"]> {
    const refreshed = this.#refreshIfDue(issuer);
    // During an outage each fetch may take its whole timeout, for which logins must not wait.
    if (this.#failureOf(issuer) !== undefined && this.#usable(issuer) !== undefined) detach(refreshed);
    else await refreshed;
    const usable = this.#usable(issuer);
    if (usable === undefined) throw this.unavailable(issuer);
    return usable.keys;
  }

  /** For a token with an unknown key, which may be new. @throws {RegistryError} `UNAVAILABLE` during an outage. */
  async latest(issuer: string): Promise<FetchedKeys["keys"]> {
    await this.#refreshAfter(issuer, COOLDOWN_MS);
    if (this.#failureOf(issuer) !== undefined) throw this.unavailable(issuer);
    return await this.current(issuer);
  }

  unavailable(issuer: string, reason = this.#failureOf(issuer) ?? "the last ones are over a day old"): RegistryError {
    const message = `cannot get the keys of ${issuer}: ${reason}`;
    return new RegistryError("UNAVAILABLE", undefined, { message, retryAfterSeconds: COOLDOWN_MS / 1000 });
  }

  /** The worker fails while an issuer does, which raises the alert. */
  addWorker(directory: AccountDirectory): void {
    const { httpFetch, workers } = this.#deps;
    if (httpFetch === undefined) return;
    workers.every(POLL_MS, {
      name: "issuer-keys",
      retryMs: () => POLL_MS,
      work: async () => {
        const rules = directory.current.credentials.flatMap(({ oidc }) => oidc ?? []);
        const issuers = [...new Set(rules.filter(({ keys }) => keys === undefined).map(({ issuer }) => issuer))];
        await Promise.all(issuers.map(async (issuer) => await this.#refreshIfDue(issuer)));
        await this.#save();
        const outages = issuers.filter((issuer) => this.#failureOf(issuer) !== undefined);
        if (outages.length > 0) throw new Error(outages.map((issuer) => this.#describeOutage(issuer)).join("; "));
      },
      close: async () => await this.#save(),
    });
  }

  #describeOutage(issuer: string): string {
    const { message } = this.unavailable(issuer);
    const usable = this.#usable(issuer);
    if (usable === undefined) return `${message}, so its tokens are refused`;
    return `${message}, so its last keys are used until ${new Date(usable.atMs + OUTAGE_MS_MAX).toISOString()}`;
  }

  #failureOf(issuer: string): string | undefined {
    return this.#attempts.get(issuer)?.failure;
  }

  #usable(issuer: string): FetchedKeys | undefined {
    const fetched = this.#fetched.get(issuer);
    // The distance counts, or keys that were fetched while the clock was far ahead would last until that time.
    return fetched && Math.abs(this.#deps.clock.wallMs() - fetched.atMs) < OUTAGE_MS_MAX ? fetched : undefined;
  }

  async #refreshIfDue(issuer: string): Promise<void> {
    const isWorking = this.#failureOf(issuer) === undefined && this.#usable(issuer) !== undefined;
    await this.#refreshAfter(issuer, isWorking ? REFRESH_MS : COOLDOWN_MS);
  }

  async #refreshAfter(issuer: string, ageMs: number): Promise<void> {
    const { clock } = this.#deps;
    const last = this.#attempts.get(issuer);
    if (last !== undefined && clock.monotonicMs() - last.monotonicMs < ageMs) return;
    await singleFlight(this.#fetching, issuer, async () => {
      const failure = await this.#fetch(issuer).then(() => undefined, messageOf);
      this.#attempts.set(issuer, { monotonicMs: clock.monotonicMs(), failure });
    });
  }

  async #fetch(issuer: string): Promise<void> {
    const url = await this.#discover(issuer).catch(async (cause: unknown) => {
      // The key set may still be served, and a key may have been withdrawn from it.
      const last = this.#usable(issuer);
      if (last !== undefined) await this.#fetchKeys(issuer, last).catch(() => undefined);
      throw cause;
    });
    await this.#fetchKeys(issuer, { url, atMs: this.#deps.clock.wallMs() });
  }

  async #fetchKeys(issuer: string, { url, atMs }: Omit<FetchedKeys, "keys">): Promise<void> {
    const { status, json } = await this.#get(url);
    if (status !== 200) throw new Error(`its key set answered ${status}`);
    const { keys } = json;
    if (!isJsonArray(keys) || !keys.every(isJsonObject)) throw new Error("its key set is malformed");
    const isChanged = JSON.stringify(keys) !== JSON.stringify(this.#fetched.get(issuer)?.keys);
    this.#fetched.set(issuer, { url, atMs, keys });
    this.#version += 1;
    if (isChanged) await waitAtMost(this.#deps.timers, SAVE_WAIT_MS, this.#save());
  }

  /** Returns the URL of the key set. Source: OpenID Connect Discovery 1.0, section 4. */
  async #discover(issuer: string): Promise<string> {
    const { status, json } = await this.#get(`${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`);
    if (status === 401 || status === 403) {
      throw new Error(`discovery answered ${status}; put the keys into the rule's jwks`);
    }
    if (status >= 300) throw new Error(`discovery answered ${status}`);
    const { issuer: named, jwks_uri: url } = json;
    if (named !== issuer || typeof url !== "string" || !isSecureUrl(url)) {
      throw new Error("its discovery document names another issuer, or no https address for its keys");
    }
    return url;
  }

  async #get(url: string): Promise<{ readonly status: number; readonly json: JsonObject }> {
    const { httpFetch, timers, workers } = this.#deps;
    if (httpFetch === undefined) throw new Error("this node makes no outbound requests");
    const headers = { accept: "application/json, application/jwk-set+json" };
    const { status, body } = await withTimeout(
      timers,
      FETCH_TIMEOUT_MS,
      async (signal) => await httpFetch(url, { headers, redirect: "manual", signal }),
      workers.signal,
    );
    const value = tryParseJson(body);
    return { status, json: isJsonObject(value) ? value : {} };
  }

  async #save(): Promise<void> {
    const version = this.#version;
    if (version === this.#savedVersion) return;
    const issuers = [...this.#fetched].filter(([issuer]) => this.#usable(issuer) !== undefined);
    if (await saveState(this.#deps.metadata, "issuer-keys", { issuers })) this.#savedVersion = version;
  }
}
