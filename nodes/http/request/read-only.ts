import { pathOf } from "../../../shared/api/endpoint.ts";
import { POLICIES_API } from "../../../shared/api/policies.ts";
import { HttpError } from "../response/reply-error.ts";
import type { Route } from "./call.ts";

/** Routes that change nothing although they take a POST. */
const QUERIES: ReadonlySet<string> = new Set(["/token", pathOf(POLICIES_API.test), pathOf(POLICIES_API.planRetention)]);

/** The storage would refuse a write too, but with an error after which clients try again. @throws {HttpError} 405 */
export function expectReadOnly({ method, path }: Route): void {
  if (method === "GET" || method === "HEAD" || QUERIES.has(path)) return;
  const message = "this node is read-only: it was started with --rescue";
  throw new HttpError("UNSUPPORTED", undefined, { status: 405, message, headers: { Allow: "GET, HEAD" } });
}
