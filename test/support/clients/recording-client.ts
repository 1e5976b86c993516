/**
 * A client of real nodes that records the answers about tags, and tells nodes what it has seen when it asks again.
 * Checkers judge this history afterwards. Two violations it reports at once: a running node that refuses a write (I21),
 * and bytes that don't match their digest (I12).
 */

import type { Answered } from "../../../cluster-sim/checkers/history.ts";
import type { Findings } from "../../../cluster-sim/model/findings.ts";
import type { Origin } from "../../../shared/cluster/identity.ts";
import { encodeCausalToken, parseCausalToken } from "../../../shared/crdt/causal-token.ts";
import type { RegisterKey } from "../../../shared/crdt/register.ts";
import { digestOf, parseDigest } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";

const CONFIG = "application/vnd.oci.image.config.v1+json";
const LAYER = "application/vnd.oci.image.layer.v1.tar";
/** Longer than a node waits for anything before it answers. */
const PATIENCE_MS = 30_000;

/** A node that clients talk to. `isUp` reports whether it can be expected to answer. */
export type Target = { readonly name: string; readonly registry: string; readonly isUp: () => boolean };

type TagKey = RegisterKey & { readonly kind: "tag" };

export class RecordingClient {
  readonly name: string;
  readonly #history: Answered[];
  readonly #findings: Findings;
  readonly #seen = new Map<Origin, number>();

  /** Appends answers to `history`, and violations to `findings`. */
  constructor(name: string, history: Answered[], findings: Findings) {
    this.name = name;
    this.#history = history;
    this.#findings = findings;
  }

  /** Pushes an image that holds `content`, under `tag`. @returns whether it was acknowledged. */
  async push(target: Target, repo: string, tag: string, content: string): Promise<boolean> {
    const config = Buffer.from(JSON.stringify({ architecture: "amd64", os: "linux", content }));
    const layer = Buffer.from(`layer of ${content} `.repeat(20));
    const [described, layered] = [config, layer].map((bytes) => ({ digest: digestOf(bytes), size: bytes.length }));
    const manifest = Buffer.from(
      JSON.stringify({
        schemaVersion: 2,
        mediaType: OCI_IMAGE_MANIFEST,
        config: { mediaType: CONFIG, ...described },
        layers: [{ mediaType: LAYER, ...layered }],
      }),
    );
    for (const bytes of [config, layer]) if (!(await this.#pushBlob(target, repo, bytes))) return false;
    const headers = { "content-type": OCI_IMAGE_MANIFEST };
    const value = { kind: "tag", digest: digestOf(manifest) } as const;
    const path = `/v2/${repo}/manifests/${tag}`;
    return await this.#write(target, keyOf(repo, tag), value, { path, method: "PUT", headers, body: manifest });
  }

  async remove(target: Target, repo: string, tag: string): Promise<boolean> {
    const path = `/v2/${repo}/manifests/${tag}`;
    return await this.#write(target, keyOf(repo, tag), { kind: "removed" }, { path, method: "DELETE" });
  }

  /** Pulls the manifest of a tag. With `isAfter`, demands a state that includes everything the client has seen. */
  async read(target: Target, repo: string, tag: string, isAfter: boolean): Promise<void> {
    const headers: Record<string, string> = isAfter ? this.#minVersion() : {};
    const asked = { path: `/v2/${repo}/manifests/${tag}`, method: "GET", headers };
    const beganMs = performance.now();
    const answer = await this.#ask(target, asked);
    if (answer === undefined) return;
    const [client, node, key, endedMs] = [this.name, target.name, keyOf(repo, tag), performance.now()];
    const told = { client, node, key, beganMs, endedMs, isAfter, isPassedOn: answer.headers.has("meridian-source") };
    const body = await answer.arrayBuffer().catch(() => undefined);
    if (answer.status === 404) this.#history.push({ ...told, kind: "miss" });
    if (answer.status !== 200 || body === undefined) return;
    this.#expectBytes(target, Buffer.from(body), parseDigest(answer.headers.get("docker-content-digest") ?? ""));
    const token = answer.headers.get("meridian-version");
    if (token === null) return;
    this.#history.push({ ...told, kind: "read", token });
    this.#remember(token);
  }

  /** Pulls a blob. @returns whether all of it arrived. */
  async pull(target: Target, repo: string, digest: string): Promise<boolean> {
    const answer = await this.#ask(target, { path: `/v2/${repo}/blobs/${digest}`, method: "GET" });
    if (answer?.status !== 200) return false;
    const bytes = await answer.arrayBuffer().catch(() => undefined);
    // A body that breaks off promises nothing, so its bytes are not checked.
    if (bytes !== undefined) this.#expectBytes(target, Buffer.from(bytes), digest);
    return bytes !== undefined;
  }

  async #write(
    target: Target,
    key: TagKey,
    value: (Answered & { readonly kind: "write" })["value"],
    asked: Asked,
  ): Promise<boolean> {
    const beganMs = performance.now();
    const answer = await this.#acknowledgement(target, asked);
    const told = { client: this.name, node: target.name, key, beganMs, endedMs: performance.now() };
    if (answer === "unknown") this.#history.push({ ...told, kind: "miss", isAfter: false, isPassedOn: false });
    if (answer === "unknown" || answer === undefined) return false;
    const token = answer.headers.get("meridian-version");
    if (token === null) return true;
    this.#history.push({ ...told, token, kind: "write", value });
    this.#remember(token);
    return true;
  }

  async #pushBlob(target: Target, repo: string, bytes: Uint8Array): Promise<boolean> {
    const headers = { "content-type": "application/octet-stream" };
    const path = `/v2/${repo}/blobs/uploads/?digest=${digestOf(bytes)}`;
    const asked = { path, method: "POST", headers, body: Buffer.from(bytes) };
    return (await this.#acknowledgement(target, asked)) !== undefined;
  }

  /**
   * Sends a write. Returns `undefined` if it fails. A node that is up may only refuse to delete what it lacks, which
   * returns "unknown".
   */
  async #acknowledgement(target: Target, asked: Asked): Promise<Response | "unknown" | undefined> {
    const answer = await this.#ask(target, asked);
    // A node that is killed may break off its answer.
    const body = await answer?.text().catch(() => "");
    if (answer === undefined || answer.ok) return answer;
    if (asked.method === "DELETE" && isUnknown(answer.status, body ?? "")) return "unknown";
    const what = (): string => `${target.name} refused ${asked.method} ${asked.path}: ${answer.status} ${body}`;
    this.#findings.expect(!target.isUp(), "I21 availability", what);
    return undefined;
  }

  /** Returns `undefined` when the node does not answer, which is a violation only if it is up. */
  async #ask({ registry, name, isUp }: Target, { path, ...request }: Asked): Promise<Response | undefined> {
    const wasUp = isUp();
    try {
      return await fetch(`http://${registry}${path}`, { ...request, signal: AbortSignal.timeout(PATIENCE_MS) });
    } catch (cause) {
      const isFair = !wasUp || !isUp();
      this.#findings.expect(isFair, "I21 availability", () => `${name} does not answer ${path}: ${String(cause)}`);
      return undefined;
    }
  }

  #expectBytes({ name }: Target, bytes: Uint8Array, digest: string): void {
    const what = (): string => `${name} gave other bytes for ${digest}`;
    this.#findings.expect(digestOf(bytes) === digest, "I12 blob integrity", what);
  }

  #minVersion(): Record<string, string> {
    if (this.#seen.size === 0) return {};
    const dots = [...this.#seen].map(([origin, seq]) => ({ origin, seq }));
    return { "meridian-min-version": encodeCausalToken(dots) };
  }

  #remember(token: string): void {
    for (const { origin, seq } of parseCausalToken(token)) {
      this.#seen.set(origin, Math.max(seq, this.#seen.get(origin) ?? 0));
    }
  }
}

type Asked = {
  readonly path: string;
  readonly method: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer<ArrayBuffer>;
};

/** The 404 becomes a 503 while a member that may have the tag is silent: see docs/reference/deadlines.md. */
function isUnknown(status: number, body: string): boolean {
  return status === 404 || (status === 503 && body.includes("which may have this manifest"));
}

function keyOf(repo: string, tag: string): TagKey {
  return { kind: "tag", repo: parseRepositoryName(repo), tag: parseTag(tag) };
}
