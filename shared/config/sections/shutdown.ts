import { Type } from "typebox";

import { SHUTDOWN_GRACE_MS_MAX } from "../../limits.ts";
import { durationField, millisecondsOf } from "../../yaml/fields.ts";
import { section } from "../section.ts";
import { exactDuration } from "./gc.ts";

const GRACE_DEFAULT = "20s";

export const SHUTDOWN = section({
  keys: {
    shutdownGrace: Type.Optional(
      durationField({
        default: GRACE_DEFAULT,
        description:
          "How long pushes and downloads in progress may delay a shutdown, and pushes a leave. The supervisor should allow 10s more.",
      }),
    ),
  },
  read: ({ shutdownGrace = GRACE_DEFAULT }, report) => {
    const shutdownGraceMs = millisecondsOf(shutdownGrace);
    if (shutdownGraceMs > SHUTDOWN_GRACE_MS_MAX) {
      report({ path: ["shutdownGrace"], message: `must be at most ${exactDuration(SHUTDOWN_GRACE_MS_MAX)}` });
    }
    return { shutdownGrace: { ms: shutdownGraceMs } };
  },
  write: ({ shutdownGrace }) => ({ shutdownGrace: exactDuration(shutdownGrace.ms) }),
});
