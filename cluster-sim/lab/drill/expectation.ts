import type { Static, TSchema } from "typebox";
import { Type } from "typebox";
import { checkValue } from "../../../shared/yaml/check-value.ts";
import { checkedString, closedObject, durationField, millisecondsOf } from "../../../shared/yaml/fields.ts";
import { describeProblem } from "../../../shared/yaml/problem.ts";
import { LabCommandError } from "../lab-command.ts";
import type { RequestKind } from "../request-log.ts";
import { expectRegion, type NamedNode, nodesCalled } from "../topology.ts";

/** The region whose clients are measured, through their address. When undefined, the nodes are. */
type ClientRegion = string | undefined;

export type Expectation =
  | { readonly kind: "convergence" }
  | { readonly kind: "nothing lost" }
  | { readonly kind: "rpo"; readonly atMostMs: number }
  | { readonly kind: "rto"; readonly atMostMs: number; readonly from: ClientRegion }
  | {
      readonly kind: "availability";
      readonly percentMin: number;
      /** Both kinds when undefined. */
      readonly of: RequestKind | undefined;
      /** Names of nodes or regions; all when empty. */
      readonly places: readonly string[];
      readonly from: ClientRegion;
      /** Whether pulls that had no path to any holder count as failed. */
      readonly countNoPath: boolean | undefined;
    };

const KINDS = { pushes: "push", pulls: "pull" } as const;
const LimitSchema = closedObject({ atMost: durationField() });
const RtoSchema = closedObject({ atMost: durationField(), from: Type.Optional(Type.String()) });
const AvailabilitySchema = closedObject({
  atLeast: checkedString((text) => /^(?:100|\d{1,2}(?:\.\d+)?)%$/.test(text), "a percentage such as 99.5%"),
  of: Type.Optional(Type.Enum(["pushes", "pulls"])),
  in: Type.Optional(Type.String()),
  from: Type.Optional(Type.String()),
  countNoPath: Type.Optional(Type.Boolean()),
});

/** `settings` are the step's other keys. @throws {LabCommandError | UnknownNodeError} */
export function parseExpectation(name: unknown, settings: object, nodes: readonly NamedNode[]): Expectation {
  const kind = typeof name === "string" ? name.toLowerCase() : "";
  switch (kind) {
    case "convergence":
    case "nothing lost":
      checked(closedObject({}), settings);
      return { kind };
    case "rpo":
      return { kind, atMostMs: millisecondsOf(checked(LimitSchema, settings).atMost) };
    case "rto": {
      const { atMost, from } = checked(RtoSchema, settings);
      if (from !== undefined) expectRegion(from, nodes);
      return { kind, atMostMs: millisecondsOf(atMost), from };
    }
    case "availability": {
      const { atLeast, of, in: names = "", from, countNoPath } = checked(AvailabilitySchema, settings);
      const places = names.match(/\S+/g) ?? [];
      for (const place of places) nodesCalled(place, nodes);
      if (from !== undefined) expectRegion(from, nodes);
      if (from !== undefined && places.length > 0) {
        throw new LabCommandError("write in for the requests at some nodes, or from for a region's clients, not both");
      }
      return {
        kind,
        percentMin: Number(atLeast.slice(0, -1)),
        of: of === undefined ? undefined : KINDS[of],
        places,
        from,
        countNoPath,
      };
    }
    default:
      throw new LabCommandError("expect convergence, nothing lost, availability, rpo or rto");
  }
}

function checked<Schema extends TSchema>(schema: Schema, settings: object): Static<Schema> {
  const result = checkValue(schema, settings);
  if (result.kind === "valid") return result.value;
  throw new LabCommandError(
    result.problems
      .map((problem) => (problem.path.length === 0 ? `this expectation ${problem.message}` : describeProblem(problem)))
      .join("; "),
  );
}
