/** Registries that take exports, in the time of the world. A test sets faults, and reads what each holds. */
import type { ExportTarget, ExportTargets } from "../../nodes/ports/export-targets.ts";
import type { UpstreamManifest } from "../../nodes/ports/upstreams.ts";
import { UpstreamError } from "../../shared/cluster/upstream-error.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { parseManifest } from "../../shared/oci/manifest.ts";
import type { World } from "../world.ts";
import { SimTimers } from "./sim-timers.ts";

export type TargetRequest = {
  readonly node: string;
  readonly call: keyof ExportTargets;
  readonly remote: string;
  /** The tag or digest. */
  readonly name: string;
};

export class SimTarget {
  readonly requests: TargetRequest[] = [];
  /** By `NAME:TAG`. */
  readonly tags = new Map<string, Digest>();
  /** These three are by `NAME@DIGEST`. */
  readonly manifests = new Map<string, UpstreamManifest>();
  readonly blobs = new Map<string, Uint8Array>();
  readonly listedReferrers = new Set<string>();
  /** Manifests that the target blocks, so that it does not tell which one a tag names. */
  readonly withheld = new Set<string>();
  /** Whether it refuses to set a tag that has moved since the caller read it, as Meridian does. */
  checksConditions = true;
  roundTripMs = 40;
  /** What a request takes beyond `roundTripMs`, so that later ones can overtake it. */
  delayMsOf: (request: TargetRequest) => number = () => 0;
  fault: (request: TargetRequest) => UpstreamError | undefined = () => undefined;
  /** Called before `node` sets `NAME:TAG`. `isOvertaken`: the write has a condition that fails, and is ignored. */
  onTag: (name: string, digest: Digest, node: string, isOvertaken: boolean) => void = () => undefined;
  /** Called when `node` reads `NAME:TAG`, before it sets it to `beforePush`. */
  onResolve: (name: string, beforePush: Digest | undefined, node: string) => void = () => undefined;
  onManifest: (digest: Digest) => void = () => undefined;
  readonly #timers: SimTimers;

  constructor(world: World) {
    this.#timers = new SimTimers(world);
  }

  /** A process that has crashed gets no more answers. */
  portOf(node: string, hasCrashed: () => boolean): ExportTargets {
    const arrive = async (call: TargetRequest["call"], { remote }: ExportTarget, name: string, signal: AbortSignal) => {
      this.requests.push({ node, call, remote, name });
      await this.#timers.sleep(this.roundTripMs + this.delayMsOf({ node, call, remote, name }), signal);
      if (hasCrashed()) await Promise.withResolvers<never>().promise;
      const fault = this.fault({ node, call, remote, name });
      if (fault !== undefined) throw fault;
      return `${remote}${name.includes(":") ? "@" : ":"}${name}`;
    };
    return {
      resolve: async (target, { reference, beforePush }, signal) => {
        const key = await arrive(
          "resolve",
          target,
          reference.kind === "tag" ? reference.tag : reference.digest,
          signal,
        );
        if (reference.kind === "tag") this.onResolve(key, beforePush, node);
        const found = this.tags.get(key) ?? this.manifests.get(key)?.digest;
        return this.withheld.has(found ?? "") ? "withheld" : found;
      },
      manifest: async (target, digest, signal) => {
        const manifest = this.manifests.get(await arrive("manifest", target, digest, signal));
        if (manifest === undefined) throw new UpstreamError("missing", "the target answered 404");
        return manifest;
      },
      putBlob: async (target, { digest, open }, signal) => {
        const key = await arrive("putBlob", target, digest, signal);
        const bytes = this.blobs.get(key) ?? Buffer.concat(await Array.fromAsync(open()));
        if (digestOf(bytes) !== digest) throw new UpstreamError("invalid", "the bytes did not match their digest");
        this.blobs.set(key, bytes);
      },
      putManifest: async (target, reference, manifest, signal) => {
        const key = await arrive(
          "putManifest",
          target,
          reference.kind === "tag" ? reference.tag : reference.digest,
          signal,
        );
        const { blobs, children } = parseManifest(manifest.bytes, manifest.mediaType);
        const isWhole =
          blobs.every(({ digest }) => this.blobs.has(`${target.remote}@${digest}`)) &&
          children.every(({ digest }) => this.manifests.has(`${target.remote}@${digest}`));
        if (!isWhole) throw new UpstreamError("invalid", "it lacks a part that the manifest names");
        const current = this.tags.get(key) ?? "nothing";
        const { replaces = current } = manifest;
        const isOvertaken = current !== replaces && current !== manifest.digest;
        if (isOvertaken && this.checksConditions) return "overtaken";
        this.onManifest(manifest.digest);
        this.manifests.set(`${target.remote}@${manifest.digest}`, manifest);
        if (reference.kind !== "tag") return "stored";
        this.onTag(key, manifest.digest, node, isOvertaken);
        this.tags.set(key, manifest.digest);
        return "stored";
      },
      listAsReferrer: async (target, { digest }, signal) => {
        this.listedReferrers.add(await arrive("listAsReferrer", target, digest, signal));
      },
    };
  }
}
