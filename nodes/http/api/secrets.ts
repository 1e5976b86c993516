import { SECRETS_API } from "../../../shared/api/secrets.ts";
import { SECRET_BYTES_MAX } from "../../../shared/auth/secret-name.ts";
import type { SecretState } from "../../cluster/secrets/secrets.ts";
import { pathParam, type Route } from "../request/call.ts";
import { authorJson } from "../response/json-fields.ts";
import { apiRoute, writeApiRoute } from "./api-route.ts";
import { withUnconfirmed } from "./write-outcome.ts";

export const SECRET_ROUTES: readonly Route[] = [
  apiRoute(SECRETS_API.list, {
    access: "manage",
    summary: "The secrets that are set or in use, without their values",
    handle: (_call, { operations }) => ({
      secrets: operations.secrets.list().map((secret) => ({
        name: secret.name,
        state: stateOf(secret),
        ...(secret.write && { set: authorJson(secret.write.hlc, secret.write.author) }),
        usedBy: [...secret.usedBy],
      })),
    }),
  }),
  apiRoute(SECRETS_API.set, {
    access: "manage",
    // JSON may write a byte as six.
    bodyBytesMax: 7 * SECRET_BYTES_MAX,
    summary: "Sets a secret for all members",
    handle: async (call, { operations }) => {
      const { actor, json, signal } = call;
      const name = pathParam(call, "secret");
      const unconfirmed = await operations.manageSecrets.set({ actor, name, value: json.value }, signal);
      return withUnconfirmed(SECRETS_API.set, { name }, unconfirmed, true);
    },
  }),
  writeApiRoute(SECRETS_API.remove, {
    access: "manage",
    summary: "Removes a secret that nothing uses",
    handle: async (call, { operations }) => {
      const name = pathParam(call, "secret");
      await operations.manageSecrets.remove(call.actor, name);
      return { name };
    },
  }),
];

function stateOf({ write, isReadable, knownTo }: SecretState): "ok" | "missing" | "lost" | "exposed" {
  if (write === undefined) return "missing";
  if (knownTo.length > 0) return "exposed";
  return isReadable ? "ok" : "lost";
}
