import { type Static, Type } from "typebox";

export const FreshnessSchema = Type.Object({
  node: Type.String({ description: "The node that answers." }),
  state: Type.Enum(["current", "behind", "catching-up"], {
    description: "`behind`: it may lack changes of other members. `catching-up`: it has just started or joined.",
  }),
  stalenessMs: Type.Optional(
    Type.Number({ description: "It shows every change that is older than this. Absent when that is unknown." }),
  ),
  unreachable: Type.Optional(
    Type.Array(Type.String(), { description: "The members that it does not reach. Only for an account." }),
  ),
});
export type FreshnessJson = Static<typeof FreshnessSchema>;

export const FRESHNESS_API = {
  state: { method: "GET", path: "/freshness", response: FreshnessSchema },
} as const;
