import { MANIFEST_JSON_DEPTH_MAX } from "../limits.ts";
import { unlessInvalid } from "../unless.ts";
import { parseJson } from "./json.ts";

/** Parses a body or a file; `undefined` when it is not JSON, or has more than `valuesMax` values. */
export function tryParseJson(bytes: Uint8Array, valuesMax?: number): unknown {
  return unlessInvalid(() => parseJson(bytes, MANIFEST_JSON_DEPTH_MAX, valuesMax));
}
