import { isIP } from "node:net";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { leafFirst, parseCertificates } from "./chain.ts";

/** Returns a warning if the certificate `pem` does not cover the load balancer's host (`advertise.shared`). */
export function sharedNameWarning({ node, advertise, tls }: NodeConfig, pem: string): string | undefined {
  if (advertise.shared === undefined || tls === undefined) return undefined;
  const host = new URL(advertise.shared).hostname.replaceAll(/[[\]]/g, "");
  if (isValidForHost(pem, tls.certFile, host)) return undefined;
  return `${tls.certFile} is not valid for ${host} of advertise.shared, so clients fail there unless a proxy ends TLS; have it issued for that name too, as by: meridian cert create-node ${node} --force --add-host ${host}`;
}

export function isValidForHost(pem: string, file: string, host: string): boolean {
  const [certificate] = leafFirst(parseCertificates(pem, file));
  // Clients written in Go ignore the common name, and take a wildcard only for a whole label.
  const goRules = { subject: "never", partialWildcards: false } as const;
  return (isIP(host) === 0 ? certificate.checkHost(host, goRules) : certificate.checkIP(host)) !== undefined;
}
