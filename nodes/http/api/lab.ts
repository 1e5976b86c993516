/** Proxies the console's fault-injection commands to the control API of `meridian lab`, which rejects browsers. */
import type { Static, TSchema } from "typebox";
import { Check } from "typebox/schema";
import { LAB_API, LabDoneSchema, LabSchema } from "../../../shared/api/lab.ts";
import { isJsonObject } from "../../../shared/encoding/json.ts";
import { isLoopbackHost, parseHostPort } from "../../../shared/host-port.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { Call, HandlerDeps, Route } from "../request/call.ts";
import { apiRoute } from "./api-route.ts";

export const LAB_ROUTES: readonly Route[] = [
  apiRoute(LAB_API.status, {
    access: "manage",
    summary: "The faults that the lab has injected; 404 outside a lab",
    handle: async (call, deps) => {
      const { nodes, links } = await callLab(`${controlUrl(call, deps)}/status`, { signal: call.signal }, LabSchema);
      return {
        nodes: nodes.map(({ name, state }) => ({ name, state })),
        links: links.map(({ source, target, mode, isCut }) => ({ source, target, mode, isCut })),
      };
    },
  }),
  apiRoute(LAB_API.command, {
    access: "manage",
    summary: "Runs a command of the lab, such as cut, slow, kill or heal; 404 outside a lab",
    handle: async (call, deps) => {
      const headers = { "Content-Type": "application/json" };
      const request = { method: "POST", headers, body: JSON.stringify(call.json), signal: call.signal };
      return await callLab(`${controlUrl(call, deps)}/command`, request, LabDoneSchema);
    },
  }),
];

function controlUrl({ headers }: Call, { labControlPort }: HandlerDeps): string {
  if (labControlPort === undefined) {
    throw new RegistryError("UNSUPPORTED", undefined, { status: 404, message: "this node is not part of a lab" });
  }
  // Guards against DNS rebinding: a site whose name resolves to loopback would pass the same-origin check.
  if (!isLoopbackHost(parseHostPort(headers.host ?? "")?.host ?? "")) {
    throw new RegistryError("DENIED", undefined, { message: "a lab is controlled through a loopback address only" });
  }
  return `http://127.0.0.1:${labControlPort}`;
}

async function callLab<Schema extends TSchema>(
  url: string,
  request: RequestInit,
  schema: Schema,
): Promise<Static<Schema>> {
  const answer: unknown = await fetch(url, request)
    .then(async (response) => await response.json())
    .catch(() => undefined);
  if (Check(schema, answer)) return answer;
  const message = isJsonObject(answer) ? answer["error"] : undefined;
  if (typeof message === "string") throw new RegistryError("UNSUPPORTED", undefined, { status: 400, message });
  throw new RegistryError("UNAVAILABLE", undefined, { message: "the lab does not answer" });
}
