import { isLoopbackHost } from "../host-port.ts";

/** Requires HTTPS or loopback, because keys that are fetched without TLS could be replaced in transit. */
export function isSecureUrl(text: string): boolean {
  const url = URL.parse(text);
  return (
    url?.protocol === "https:" || (url?.protocol === "http:" && isLoopbackHost(url.hostname.replaceAll(/[[\]]/g, "")))
  );
}
