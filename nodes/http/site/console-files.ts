/**
 * Serves the web console's static files. File names have no content hash, so during an upgrade a page from one node
 * can load its script from any other. Browsers revalidate by ETag.
 */
import { hash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { type Call, getAndHead, headerOf, pathParam } from "../request/call.ts";
import { bytesReply, emptyReply, type Reply } from "../response/reply.ts";
import { CONSOLE_DIRECTORY } from "./console-build.ts";

const CONTENT_TYPES = new Map([
  ["index.html", "text/html; charset=utf-8"],
  ["assets/console.js", "text/javascript; charset=utf-8"],
  ["assets/console.css", "text/css; charset=utf-8"],
  ["assets/console.svg", "image/svg+xml"],
]);

/** `'self'` admits no pushed blob as a script: those are served as `application/octet-stream` with `nosniff`. */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
].join("; ");

export const ASSET_ROUTES = getAndHead({
  path: "/assets/<file>",
  access: "none",
  handle: async (call) => {
    const reply = await consoleFile(`assets/${pathParam(call, "file")}`, call);
    if (reply !== undefined) return reply;
    throw new RegistryError("UNSUPPORTED", undefined, { status: 404, message: "no such file" });
  },
});

/** Returns `undefined` if the console has no such file, or was not built. */
export async function consoleFile(name: string, call: Call): Promise<Reply | undefined> {
  const contentType = CONTENT_TYPES.get(name);
  if (contentType === undefined) return undefined;
  const isGzip = /\bgzip\b(?!\s*;\s*q=0(?!\.0*[1-9]))/.test(headerOf(call, "accept-encoding") ?? "");
  const bytes = await readFile(join(CONSOLE_DIRECTORY, isGzip ? `${name}.gz` : name)).catch(() => undefined);
  if (bytes === undefined) return undefined;

  const headers = {
    ETag: `"${hash("sha256", bytes, "base64url")}"`,
    "Cache-Control": "no-cache",
    Vary: "Accept, Accept-Encoding",
    "Content-Security-Policy": CONTENT_SECURITY_POLICY,
    "Referrer-Policy": "same-origin",
  };
  if (headerOf(call, "if-none-match")?.includes(headers.ETag) === true) return emptyReply(304, headers);
  return bytesReply(
    200,
    { ...headers, "Content-Type": contentType, ...(isGzip ? { "Content-Encoding": "gzip" } : {}) },
    bytes,
  );
}
