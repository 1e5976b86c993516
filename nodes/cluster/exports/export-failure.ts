import { UpstreamError, type UpstreamFailure } from "../../../shared/cluster/upstream-error.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";

/** Why an image was not exported. `scope` says whether its repository or the whole target would fail too. */
export class ExportFailure extends Error {
  override readonly name = "ExportFailure";
  readonly kind: UpstreamFailure | "blocked";
  readonly scope: "image" | "repository" | "target";
  readonly retryAfterMs: number | undefined;

  constructor(kind: ExportFailure["kind"], message: string, scope: ExportFailure["scope"] = "image", waitMs?: number) {
    super(message);
    this.kind = kind;
    this.scope = scope;
    this.retryAfterMs = waitMs;
  }
}

const SCOPES = {
  unreachable: "target",
  limited: "target",
  denied: "repository",
  missing: "repository",
  invalid: "image",
} as const satisfies Record<UpstreamFailure, ExportFailure["scope"]>;

/** Classifies any error as an `ExportFailure`. Rethrows an `InvariantError`, which is a bug. */
export function toExportFailure(cause: unknown): ExportFailure {
  if (cause instanceof InvariantError) throw cause;
  if (cause instanceof ExportFailure) return cause;
  if (cause instanceof UpstreamError) {
    return new ExportFailure(cause.kind, cause.message, SCOPES[cause.kind], cause.retryAfterMs);
  }
  return new ExportFailure("unreachable", `it cannot be read in this cluster: ${messageOf(cause)}`);
}
