/** Pushes images to export targets, with the same credentials and link-local blocking as for upstreams. */
import { LRUCache } from "lru-cache";
import { ifUnchanged } from "../../../shared/api/endpoint.ts";
import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { algorithmOf, type Digest } from "../../../shared/oci/digest.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import type { ExportedBlob, ExportedManifest, ExportTarget, ExportTargets } from "../../ports/export-targets.ts";
import type { UpstreamManifest } from "../../ports/upstreams.ts";
import { BodyLimit } from "../registry-client/chunks.ts";
import type { HttpSender } from "../registry-client/client.ts";
import { listAsReferrer } from "../registry-client/referrers.ts";
import { byDigest, RegistryClient } from "../registry-client/registry-client.ts";
import { RemoteError } from "../registry-client/remote-error.ts";
import { Dialer } from "./dialer.ts";
import { upstreamFailure } from "./failure.ts";
import { type SessionOptions, UpstreamSession } from "./session.ts";

/** A registry may be silent for minutes while it moves a large layer into its storage. */
const IDLE_MS = 5 * 60_000;
const PRECONDITION_FAILED = 412;
const SESSIONS_MAX = 256;
const LOCATIONS_MAX = 10_000;
/** A learned request size limit expires, because the limit may be raised and chunked uploads are slower. */
const BODY_LIMIT_TTL_MS = 60 * 60_000;
/** Shown instead of the response text, which may echo credentials. ECR sends the first two codes. */
const ERROR_EXPLANATIONS: Readonly<Record<string, string>> = {
  NAME_UNKNOWN: "the repository does not exist there; create it",
  TAG_INVALID: "the tag may be immutable there",
  PRECONDITION: "the tag may be immutable there",
  NAME_INVALID: "it does not take this name",
  MANIFEST_INVALID: "it does not take this manifest",
  MANIFEST_BLOB_UNKNOWN: "it lacks a part that the manifest names",
  DIGEST_INVALID: "the bytes did not match their digest",
  UNSUPPORTED: "it does not take this kind of content, or is read-only",
};

export class HttpExportTargets implements ExportTargets {
  readonly #dialer = new Dialer(undefined, IDLE_MS);
  readonly #sessions: LRUCache<string, UpstreamSession>;
  /** Sessions without credentials, for the other hosts to which a registry redirects an upload. */
  readonly #anonymous: LRUCache<string, UpstreamSession>;
  /** By registry and blob, a repository from which it can be mounted. */
  readonly #mountSources = new LRUCache<string, RepositoryName>({ max: LOCATIONS_MAX });
  /** Serialises the read-modify-write of referrers fallback tags, per repository. */
  readonly #tagLocks = new LRUCache<string, Mutex>({ max: LOCATIONS_MAX, memoMethod: () => new Mutex() });
  readonly #bodyLimits = new LRUCache<string, BodyLimit>({
    max: SESSIONS_MAX,
    ttl: BODY_LIMIT_TTL_MS,
    memoMethod: () => new BodyLimit(),
  });
  /**
   * The URLs at which a Meridian has answered. Only they are sent conditions: another registry's ETag need not be the
   * digest, and Harbor's 412 means something else.
   */
  readonly #meridians = new LRUCache<string, true>({ max: SESSIONS_MAX });

  constructor({ environment, authFile }: SessionOptions) {
    const sessions = (options: SessionOptions): LRUCache<string, UpstreamSession> =>
      new LRUCache({
        max: SESSIONS_MAX,
        memoMethod: (url) => new UpstreamSession(new URL(url), this.#dialer, options),
      });
    this.#sessions = sessions({ environment, authFile });
    this.#anonymous = sessions({ environment });
  }

  async resolve(
    target: ExportTarget,
    { reference, beforePush }: Parameters<ExportTargets["resolve"]>[1],
    signal: AbortSignal,
  ): ReturnType<ExportTargets["resolve"]> {
    const why = beforePush === undefined ? undefined : { beforePush };
    return await this.#withClient(
      target,
      async (client) => await client.findAtTarget(target.remote, reference, signal, why),
    );
  }

  async manifest(target: ExportTarget, digest: Digest, signal: AbortSignal): Promise<UpstreamManifest> {
    return await this.#withClient(
      target,
      async (client) => await client.manifest(target.remote, byDigest(digest), signal),
    );
  }

  async putBlob(target: ExportTarget, { digest, size, open }: ExportedBlob, signal: AbortSignal): Promise<void> {
    const key = `${target.url} ${digest}`;
    const from = this.#mountSources.get(key);
    // Forget the mount source until this succeeds, so that a retry does not repeat a failing mount.
    this.#mountSources.delete(key);
    const offer = { descriptor: { digest, size }, open };
    await this.#withClient(target, async (client) => await client.putBlob(target.remote, offer, () => from, signal));
    this.#mountSources.set(key, target.remote);
  }

  async putManifest(
    target: ExportTarget,
    reference: Reference,
    { replaces, ...manifest }: ExportedManifest,
    signal: AbortSignal,
  ): ReturnType<ExportTargets["putManifest"]> {
    // Any other algorithm is pushed by digest, and a condition would then be about the manifest.
    const canCheck = this.#meridians.has(target.url) && algorithmOf(manifest.digest) === "sha256";
    return await this.#withClient(target, async (client) => {
      if (replaces === undefined || !canCheck) {
        await client.putManifest(target.remote, reference, manifest, signal);
        return "stored";
      }
      const putOver = async (expected: Digest | undefined): Promise<"stored" | "overtaken"> => {
        try {
          await client.putManifest(target.remote, reference, { ...manifest, condition: ifUnchanged(expected) }, signal);
          return "stored";
        } catch (cause) {
          if (!(cause instanceof RemoteError) || cause.status !== PRECONDITION_FAILED) throw cause;
          // A Meridian reports the tag as missing if it needs the same push again, as for an unmet write concern.
          const isRepeat = isJsonObject(cause.detail) && cause.detail["current"] === manifest.digest;
          return isRepeat && expected !== manifest.digest ? await putOver(manifest.digest) : "overtaken";
        }
      };
      return await putOver(replaces === "nothing" ? undefined : replaces);
    });
  }

  async listAsReferrer(target: ExportTarget, manifest: UpstreamManifest, signal: AbortSignal): Promise<void> {
    const list = async (client: RegistryClient) =>
      await listAsReferrer({ client, repo: target.remote }, manifest, signal);
    await this.#tagLocks.memo(`${target.url}/${target.remote}`).run(async () => await this.#withClient(target, list));
  }

  async close(): Promise<void> {
    await this.#dialer.close();
  }

  async #withClient<Result>(
    { url, remote, login }: ExportTarget,
    call: (client: RegistryClient) => Promise<Result>,
  ): Promise<Result> {
    const session = this.#sessions.memo(url);
    const send: HttpSender["send"] = async (request, signal) => {
      const chosen = request.url.origin === session.base.origin ? session : this.#anonymous.memo(request.url.origin);
      const sender = chosen.senderFor(remote, chosen === session ? login : undefined);
      if (chosen.base.origin === request.url.origin) return await sender.send(request, signal);
      throw new UpstreamError("invalid", `${session.base.host} sends the upload to ${request.url.host}`);
    };
    const options = { explainsMisses: false, bodyLimit: this.#bodyLimits.memo(url) };
    const client = new RegistryClient(session.base, { mayResume: true, send }, options);
    client.intendPush(remote);
    try {
      const result = await call(client);
      if (client.isMeridian) this.#meridians.set(url, true);
      return result;
    } catch (cause) {
      const failure = upstreamFailure(cause, session.base.host);
      if (!(failure instanceof UpstreamError)) throw failure;
      const detail =
        failure.kind === "denied" ? describeCredentials(session.loginFor(remote, login)) : describeCode(cause);
      throw new UpstreamError(failure.kind, `${failure.message}${detail}`, failure.retryAfterMs);
    }
  }
}

function describeCredentials(login: string | undefined): string {
  return login === undefined
    ? "; the rule has no credentialsSecret, and upstreamAuthFile has no credentials for it"
    : ` to the credentials from ${login}`;
}

function describeCode(cause: unknown): string {
  if (cause instanceof RemoteError && cause.status === 413) return ": raise the limit on the size of uploads there";
  const [, code = ""] = /\(([A-Z_]+)\)$/.exec(cause instanceof Error ? cause.message : "") ?? [];
  return ERROR_EXPLANATIONS[code] === undefined ? "" : ` ${code}: ${ERROR_EXPLANATIONS[code]}`;
}
