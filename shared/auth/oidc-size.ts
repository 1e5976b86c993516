/** The limits of the `oidc` section, which is sent in one request and stored as one document. */
import { DOCUMENT_BYTES_MAX } from "../crdt/document.ts";
import { checkLimits, JsonLimitError } from "../encoding/json.ts";
import { formatSize } from "../format.ts";
import { API_BODY_VALUES_MAX } from "../limits.ts";
import type { Problem } from "../yaml/problem.ts";
import { credentialIdsOf } from "./oidc-in-force.ts";
import { type OidcSectionRule, withPublicKeys } from "./oidc-section.ts";

/** Room for the other fields of the document and of the request. */
const RESERVE = { bytes: 1024, values: 10 } as const;

export function* oidcSizeProblems(written: readonly OidcSectionRule[]): Generator<Problem> {
  const rules = withPublicKeys(written);
  const bytes = Buffer.byteLength(JSON.stringify([rules, credentialIdsOf(rules, [], "")])) + RESERVE.bytes;
  if (bytes <= DOCUMENT_BYTES_MAX && !hasTooManyValues(rules)) return;
  const limit = `${formatSize(DOCUMENT_BYTES_MAX)} and ${API_BODY_VALUES_MAX} values`;
  const advice = "with a claim in its grants, one rule serves many repositories";
  const message = `is too large: its ${rules.length} rules take ${formatSize(bytes)}, and it can have at most ${limit}; ${advice}`;
  yield { path: ["oidc"], message };
}

function hasTooManyValues(rules: readonly OidcSectionRule[]): boolean {
  try {
    checkLimits(Buffer.from(JSON.stringify(rules)), Number.POSITIVE_INFINITY, API_BODY_VALUES_MAX - RESERVE.values);
    return false;
  } catch (cause) {
    if (cause instanceof JsonLimitError) return true;
    throw cause;
  }
}
