import type { Upstreams } from "../../ports/upstreams.ts";
import type { HttpUpstreams, HttpUpstreamsOptions } from "./http-upstreams.ts";

export type ClosableUpstreams = Upstreams & { readonly close: () => Promise<void> };

/** Loads the client at the first call, because most nodes have no upstream. */
export function lazyUpstreams(options: HttpUpstreamsOptions): ClosableUpstreams {
  let loaded: HttpUpstreams | undefined;
  const load = async (): Promise<HttpUpstreams> => {
    const module = await import("./http-upstreams.ts");
    loaded ??= new module.HttpUpstreams(options);
    return loaded;
  };
  return {
    resolve: async (...args) => await (await load()).resolve(...args),
    manifest: async (...args) => await (await load()).manifest(...args),
    blobSize: async (...args) => await (await load()).blobSize(...args),
    async *readBlob(...args) {
      yield* (await load()).readBlob(...args);
    },
    async *readRange(...args) {
      yield* (await load()).readRange(...args);
    },
    deltaStatus: async (...args) => await (await load()).deltaStatus(...args),
    async *readDelta(...args) {
      yield* (await load()).readDelta(...args);
    },
    tags: async (...args) => await (await load()).tags(...args),
    referrers: async (...args) => await (await load()).referrers(...args),
    catalog: async (...args) => await (await load()).catalog(...args),
    isMeridian: (url) => loaded?.isMeridian(url) === true,
    digests: async (...args) => await (await load()).digests(...args),
    tombstone: async (...args) => await (await load()).tombstone(...args),
    history: async (...args) => await (await load()).history(...args),
    upstreamsOf: async (...args) => await (await load()).upstreamsOf(...args),
    async *changes(...args) {
      yield* (await load()).changes(...args);
    },
    report: async (...args) => await (await load()).report(...args),
    rateLimit: (url, repo) => loaded?.rateLimit(url, repo),
    loginFor: (source) => loaded?.loginFor(source),
    close: async () => await loaded?.close(),
  };
}
