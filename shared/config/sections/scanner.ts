import { type Static, Type } from "typebox";

import { checkedString, closedObject, durationField, millisecondsOf } from "../../yaml/fields.ts";
import { section } from "../section.ts";

const DEFAULTS = { concurrency: 2, timeout: "5m", refresh: "5m" };
const DURATION_MS_MAX = millisecondsOf("24h");

const optionalText = (description: string) => Type.Optional(Type.String({ minLength: 1, description }));

const TRIVY = closedObject({
  command: optionalText("The program; by default `trivy` on PATH."),
  dbRepository: optionalText("Where Trivy downloads its vulnerability database, instead of its own default."),
  javaDbRepository: optionalText("Where Trivy downloads the index that it needs for JAR files."),
  cacheDir: optionalText(
    "Where the databases are kept; by default TRIVY_CACHE_DIR, or scanner/cache in the data directory.",
  ),
  skipDbUpdate: Type.Optional(Type.Boolean({ description: "Download nothing: you keep `cacheDir` up to date." })),
  server: Type.Optional(
    checkedString((text) => /^https?:$/.test(URL.parse(text)?.protocol ?? ""), "an http:// or https:// URL", {
      description: "A Trivy server, which then holds the vulnerability database.",
    }),
  ),
});
export type TrivyConfig = Static<typeof TRIVY>;

export const SCANNER = section({
  keys: {
    scanner: Type.Optional(
      closedObject(
        {
          trivy: TRIVY,
          concurrency: Type.Optional(
            Type.Integer({ minimum: 1, default: DEFAULTS.concurrency, description: "Maximum concurrent scans." }),
          ),
          timeout: Type.Optional(durationField({ default: DEFAULTS.timeout, description: "Timeout for one scan." })),
          refresh: Type.Optional(
            durationField({ default: DEFAULTS.refresh, description: "How often to look for a newer database." }),
          ),
        },
        { description: "Makes this node scan images for vulnerabilities." },
      ),
    ),
  },
  read: (raw, report) => {
    if (raw.scanner === undefined) return {};
    const scanner = { ...DEFAULTS, ...raw.scanner };
    for (const key of ["timeout", "refresh"] as const) {
      const durationMs = millisecondsOf(scanner[key]);
      if (durationMs >= 1_000 && durationMs <= DURATION_MS_MAX) continue;
      report({ path: ["scanner", key], message: "must be between 1s and 24h" });
    }
    return { scanner };
  },
});
