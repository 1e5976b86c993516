import { fastifySwagger } from "@fastify/swagger";
import type { FastifyInstance } from "fastify";
import { API_PREFIX } from "../../../shared/api/endpoint.ts";
import type { Route } from "../request/call.ts";
import { jsonReply } from "../response/reply.ts";

export const OPEN_API_ROUTE: Route = {
  method: "GET",
  path: `${API_PREFIX}/openapi.json`,
  access: "none",
  handle: (_call, { openApi }) => jsonReply(200, openApi()),
};

/** Generates the document from the routes that are added to `app` afterwards. OpenAPI 3.1 takes JSON Schema unchanged. */
export async function collectOpenApi(app: FastifyInstance): Promise<void> {
  await app.register(fastifySwagger, {
    openapi: {
      openapi: "3.1.0",
      info: { title: "Meridian management API", version: "1" },
      components: {
        securitySchemes: { basic: { type: "http", scheme: "basic" }, bearer: { type: "http", scheme: "bearer" } },
      },
      security: [{}, { basic: [] }, { bearer: [] }],
    },
  });
}
