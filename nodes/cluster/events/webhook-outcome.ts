/** What an endpoint's answer means. Source, but for rejections: Standard Webhooks, "Delivery success and failure". */
import { REJECT_ON_DEFAULT } from "../../../shared/config/sections/webhooks.ts";
import type { WebhookAnswer } from "../../ports/webhooks.ts";

export type Outcome = {
  /** `rejected`: the event is at fault. `failed`: the endpoint or our credentials are. `gone`: stop sending. */
  readonly kind: "delivered" | "rejected" | "failed" | "gone";
  readonly reason: string;
  readonly retryAfterMs?: number | undefined;
};

export function outcomeOf({ status, retryAfterMs }: WebhookAnswer, rejectOn = REJECT_ON_DEFAULT): Outcome {
  const reason = `it answered ${status}`;
  if (status < 300) return { kind: "delivered", reason };
  if (status < 400) return { kind: "failed", reason: `${reason}, and redirects are not followed`, retryAfterMs };
  // With `Retry-After`, the rejection is not permanent.
  if (rejectOn.includes(status)) {
    return { kind: retryAfterMs === undefined ? "rejected" : "failed", reason, retryAfterMs };
  }
  if (status === 410) return { kind: "gone", reason: `${reason}, and gets nothing more until the node restarts` };
  return { kind: "failed", reason, retryAfterMs };
}
