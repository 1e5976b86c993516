import type { ExportTargets } from "../../ports/export-targets.ts";
import type { HttpExportTargets } from "./http-export-targets.ts";
import type { SessionOptions } from "./session.ts";

export type ClosableExportTargets = ExportTargets & { readonly close: () => Promise<void> };

/** Loads the client at the first call, because most nodes export nothing. */
export function lazyExportTargets(options: SessionOptions): ClosableExportTargets {
  let loaded: HttpExportTargets | undefined;
  const load = async (): Promise<HttpExportTargets> => {
    const module = await import("./http-export-targets.ts");
    loaded ??= new module.HttpExportTargets(options);
    return loaded;
  };
  return {
    resolve: async (...args) => await (await load()).resolve(...args),
    manifest: async (...args) => await (await load()).manifest(...args),
    putBlob: async (...args) => await (await load()).putBlob(...args),
    putManifest: async (...args) => await (await load()).putManifest(...args),
    listAsReferrer: async (...args) => await (await load()).listAsReferrer(...args),
    close: async () => await loaded?.close(),
  };
}
