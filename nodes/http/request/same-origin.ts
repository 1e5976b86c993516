import { RegistryError } from "../../../shared/oci/errors.ts";
import { type Call, headerOf } from "./call.ts";

/** `Sec-Fetch-Site` values for same-origin requests and for direct navigation by the user. */
const ALLOWED_FETCH_SITES: readonly string[] = ["same-origin", "none"];

/**
 * CSRF protection. Any web page can make a browser POST plain text to any address, even one on a private network,
 * and could thereby modify the cluster. Non-browser clients send neither `Sec-Fetch-Site` nor `Origin`, and
 * are allowed.
 *
 * Source: Filippo Valsorda, "Cross-Site Request Forgery" (2025), the rules of Go's `http.CrossOriginProtection`.
 * @throws {RegistryError} `DENIED` (403)
 */
export function expectSameOrigin(call: Pick<Call, "headers" | "source">): void {
  const site = headerOf(call, "sec-fetch-site");
  const origin = headerOf(call, "origin");
  if (site === undefined && origin === undefined) return;
  const host = call.source.forwardedHost ?? call.headers.host ?? "";
  const isOwn = site === undefined ? isOriginOf(origin ?? "", host) : ALLOWED_FETCH_SITES.includes(site);
  if (!isOwn) throw new RegistryError("DENIED", undefined, { message: "cross-origin requests are refused" });
}

/** A proxy may spell out the default port, which a browser leaves out. */
function isOriginOf(origin: string, host: string): boolean {
  const page = URL.parse(origin);
  return page !== null && page.host === URL.parse(`${page.protocol}//${host}`)?.host;
}
