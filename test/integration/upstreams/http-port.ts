import { buffer } from "node:stream/consumers";
import { onTestFinished } from "vitest";
import { byTag } from "../../../nodes/platform/registry-client/registry-client.ts";
import { HttpUpstreams, type HttpUpstreamsOptions } from "../../../nodes/platform/upstreams/http-upstreams.ts";
import type { ByteSpan } from "../../../shared/oci/byte-range.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import type { Content } from "../../support/fixtures/oci-fixtures.ts";

type BoundPort = {
  readonly resolve: (signal?: AbortSignal) => Promise<unknown>;
  readonly manifest: () => Promise<unknown>;
  readonly blob: (blob: Content, size?: number) => Promise<Buffer>;
  readonly range: (
    blob: Content,
    span: ByteSpan,
    connection?: number,
    signal?: AbortSignal,
  ) => AsyncGenerator<Uint8Array>;
  readonly tags: () => Promise<unknown>;
  readonly referrers: (subject: Content) => Promise<unknown>;
  readonly rateLimit: () => unknown;
};

/** The real port, for the repository `app` at `url`, until the test ends. */
export function portTo(url: string, options: Partial<HttpUpstreamsOptions> = {}): BoundPort {
  const port = new HttpUpstreams({ environment: {}, ...options });
  onTestFinished(async () => await port.close());
  const source = { url, remote: parseRepositoryName("app") };
  const { signal } = new AbortController();
  return {
    resolve: async (until = signal) => await port.resolve(source, byTag(parseTag("v1")), until),
    manifest: async () => await port.manifest(source, byTag(parseTag("v1")), signal),
    blob: async ({ bytes }: Content, size = bytes.length) =>
      await buffer(port.readBlob(source, { digest: digestOf(bytes), size, offset: 0 }, signal)),
    range: ({ bytes }, span, connection = 0, until = signal) =>
      port.readRange(source, { digest: digestOf(bytes), size: bytes.length, span, connection }, until),
    tags: async () => await port.tags(source, signal),
    referrers: async ({ bytes }: Content) => await port.referrers(source, digestOf(bytes), signal),
    rateLimit: () => port.rateLimit(url, source.remote),
  };
}
