/** A section is a group of top-level configuration keys: their schema, and their parsed form in `NodeConfig`. */
import { type Static, type TObject, type TProperties, Type } from "typebox";
import { Check } from "typebox/schema";

import type { JsonObject } from "../encoding/json.ts";
import { invariant } from "../invariant.ts";
import type { Problem } from "../yaml/problem.ts";

type SectionSpec<Keys, Raw, Value> = {
  readonly keys: Keys;
  /** Parses what the schema accepted and fills in defaults. Reports keys that contradict each other. */
  readonly read: (raw: Raw, report: (problem: Problem) => void) => Value;
  /** The inverse of `read`, for `meridian config print`. Needed only for keys that `read` transforms. */
  readonly write?: (value: Value) => JsonObject;
};

export type Section<Value> = SectionSpec<TProperties, unknown, Value> & {
  readonly and: <Other>(other: Section<Other>) => Section<Value & Other>;
};

export function section<Keys extends TProperties, Value>(
  spec: SectionSpec<Keys, Static<TObject<Keys>>, Value>,
): Section<Readonly<Value>> {
  const schema = Type.Object(spec.keys);
  return combinable({
    ...spec,
    read: (raw, report) => {
      invariant(Check(schema, raw), "a section reads only what its schema accepted");
      return spec.read(raw, report);
    },
  });
}

function combinable<Value>(spec: SectionSpec<TProperties, unknown, Value>): Section<Value> {
  return {
    ...spec,
    and: (other) =>
      combinable({
        keys: { ...spec.keys, ...other.keys },
        read: (raw, report) => ({ ...spec.read(raw, report), ...other.read(raw, report) }),
        write: (value) => ({ ...spec.write?.(value), ...other.write?.(value) }),
      }),
  };
}
