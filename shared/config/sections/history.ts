import { Type } from "typebox";

import { closedObject, durationField, millisecondsOf } from "../../yaml/fields.ts";
import { section } from "../section.ts";
import { exactDuration } from "./gc.ts";

const AGE_MS_MIN = 10_000;

export const HISTORY = section({
  keys: {
    history: Type.Optional(
      closedObject({
        deletedTags: Type.Optional(
          durationField({ description: "How long this node keeps the history of a deleted tag; by default for ever." }),
        ),
        auditLog: Type.Optional(
          durationField({
            description:
              "The age at which this node deletes entries of the audit log, for the whole cluster; by default never.",
          }),
        ),
      }),
    ),
  },
  read: ({ history = {} }, report) => {
    const [deletedTagsMs, auditLogMs] = (["deletedTags", "auditLog"] as const).map((key) => {
      const age = history[key];
      const ageMs = age === undefined ? undefined : millisecondsOf(age);
      if (ageMs !== undefined && ageMs < AGE_MS_MIN) {
        report({ path: ["history", key], message: "must be at least 10s; leave it out to keep everything" });
      }
      return ageMs;
    });
    return { history: { deletedTagsMs, auditLogMs } };
  },
  write: ({ history: { deletedTagsMs, auditLogMs } }) => {
    const history = {
      ...(deletedTagsMs === undefined ? {} : { deletedTags: exactDuration(deletedTagsMs) }),
      ...(auditLogMs === undefined ? {} : { auditLog: exactDuration(auditLogMs) }),
    };
    return Object.keys(history).length === 0 ? {} : { history };
  },
});
