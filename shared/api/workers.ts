import { type Static, Type } from "typebox";
import { count, oneOf, optionalText, text } from "./fields.ts";

export const WorkerSchema = Type.Object({
  name: text("The label `worker` of its metrics."),
  state: oneOf(["busy", "idle", "failing", "done"], "failing lasts until a step succeeds."),
  backlog: count("Number of items known to be pending."),
  failures: count("Steps that have failed in a row."),
  lastError: Type.Optional(
    Type.Object({
      at: text("When a step last failed since the node started."),
      message: optionalText("For administrators: it may name repositories and files."),
    }),
  ),
});
export type WorkerJson = Static<typeof WorkerSchema>;
