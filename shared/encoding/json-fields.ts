import type { JsonObject } from "./json.ts";

/** A field of a JSON document is invalid. */
export class MalformedFieldError extends Error {
  override readonly name = "MalformedFieldError";
  /** Path of the field, such as `layers[3].size`. */
  readonly at: string;

  constructor(at: string, problem: string) {
    super(`${at} ${problem}`);
    this.at = at;
  }
}

/**
 * Names of the fields that this registry reads in a JSON document. Go ignores case when it matches field names, and
 * takes the last match. So a field whose name differs only in case is read by some clients but ignored here.
 */
export class FieldNames {
  readonly #names: ReadonlySet<string>;
  readonly #byFold: ReadonlyMap<string, string>;

  constructor(names: readonly string[]) {
    this.#names = new Set(names);
    this.#byFold = new Map(names.map((name) => [fold(name), name]));
  }

  /**
   * Refuses fields whose names differ from known ones only in case. `at` is the path of `document` in a larger one,
   * with a trailing dot.
   * @throws {MalformedFieldError}
   */
  refuseOtherCase(document: JsonObject, at = ""): void {
    for (const field of Object.keys(document)) {
      if (this.#names.has(field)) continue;
      const known = this.#byFold.get(fold(field));
      if (known === undefined) continue;
      throw new MalformedFieldError(`${at}${field}`, `would be read as ${known} by some clients and ignored by others`);
    }
  }
}

function fold(field: string): string {
  // Both conversions are needed: the first turns the Kelvin sign into an ASCII letter, the second the long s.
  return field.toLowerCase().toUpperCase();
}
