import { WEBHOOKS_API } from "../../../shared/api/webhooks.ts";
import { pathParam, type Route } from "../request/call.ts";
import { apiRoute } from "./api-route.ts";

export const WEBHOOK_ROUTES: readonly Route[] = [
  apiRoute(WEBHOOKS_API.list, {
    access: "view-cluster",
    summary: "The webhooks, with their backlog and last answer at every node and in every region",
    handle: async ({ signal }, { operations }) => await operations.listWebhooks(signal),
  }),
  apiRoute(WEBHOOKS_API.test, {
    access: "manage",
    summary: "Sends a sample event from this node; answers 200 also if the receiver fails",
    handle: async (call, { operations }) =>
      await operations.testWebhook({ name: pathParam(call, "webhook"), actor: call.actor }, call.signal),
  }),
];
