import { type Static, Type } from "typebox";
import { count } from "./fields.ts";

export const WorkerSchema = Type.Object({
  name: Type.String({ description: "The label `worker` of its metrics." }),
  state: Type.Enum(["busy", "idle", "failing", "done"], { description: "failing lasts until a step succeeds." }),
  backlog: count("Items that are known to wait."),
  failures: count("Steps that have failed in a row."),
  lastError: Type.Optional(
    Type.Object({
      at: Type.String({ description: "When a step last failed since the node started." }),
      message: Type.Optional(Type.String({ description: "For administrators: it may name repositories and files." })),
    }),
  ),
});
export type WorkerJson = Static<typeof WorkerSchema>;
