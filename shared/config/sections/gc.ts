import { Type } from "typebox";

import {
  closedObject,
  durationField,
  durationOrZeroField,
  millisecondsOf,
  millisecondsOrZeroOf,
} from "../../yaml/fields.ts";
import { section } from "../section.ts";

const GRACE_DEFAULT = "24h";
const TRASH_DEFAULT = "48h";
const ABSENT_AFTER_DEFAULT = "1h";
const PERIOD_MS_MIN = 1_000;
const HOUR_MS = 60 * 60 * 1000;

export const GC = section({
  keys: {
    gc: Type.Optional(
      closedObject({
        enabled: Type.Optional(
          Type.Boolean({
            description:
              "Whether this node collects garbage and evicts copies. In a new cluster it does by default; `meridian gc status` shows whether it does.",
          }),
        ),
        grace: Type.Optional(
          durationField({
            default: GRACE_DEFAULT,
            description:
              "How long an unreferenced blob stays out of the trash, and how long an upload, mount or HEAD pins one. Must exceed the longest push.",
          }),
        ),
        trash: Type.Optional(
          durationField({
            default: TRASH_DEFAULT,
            description: "How long a blob stays in the trash before it is removed.",
          }),
        ),
        interval: Type.Optional(
          durationField({ description: "Interval between cycles; by default a quarter of grace, between 1s and 1h." }),
        ),
        absentAfter: Type.Optional(
          durationOrZeroField({
            default: ABSENT_AFTER_DEFAULT,
            description:
              "How long a member must be silent before retention and collection go on without it. With 0 they wait for it.",
          }),
        ),
      }),
    ),
  },
  read: ({ gc = {} }, report) => {
    const graceMs = millisecondsOf(gc.grace ?? GRACE_DEFAULT);
    const defaultIntervalMs = Math.min(HOUR_MS, Math.max(PERIOD_MS_MIN, Math.round(graceMs / 4)));
    const intervalMs = gc.interval === undefined ? defaultIntervalMs : millisecondsOf(gc.interval);
    if (graceMs < PERIOD_MS_MIN) report({ path: ["gc", "grace"], message: "must be at least 1s" });
    if (intervalMs === 0) report({ path: ["gc", "interval"], message: "must be more than 0" });
    const absentAfterMs = millisecondsOrZeroOf(gc.absentAfter ?? ABSENT_AFTER_DEFAULT);
    if (absentAfterMs > 0 && absentAfterMs < PERIOD_MS_MIN) {
      report({ path: ["gc", "absentAfter"], message: "must be at least 1s, or 0 to wait for every member" });
    }
    const trashMs = millisecondsOf(gc.trash ?? TRASH_DEFAULT);
    return { gc: { enabled: gc.enabled, graceMs, trashMs, intervalMs, absentAfterMs } };
  },
  write: ({ gc: { enabled, graceMs, trashMs, intervalMs, absentAfterMs } }) => ({
    gc: {
      ...(enabled === undefined ? {} : { enabled }),
      grace: exactDuration(graceMs),
      trash: exactDuration(trashMs),
      interval: exactDuration(intervalMs),
      absentAfter: exactDuration(absentAfterMs),
    },
  }),
});

export function exactDuration(durationMs: number): string {
  return durationMs % HOUR_MS === 0 ? `${durationMs / HOUR_MS}h` : `${durationMs}ms`;
}
