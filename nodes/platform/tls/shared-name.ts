import { isIP } from "node:net";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { leafFirst, parseCertificates } from "./chain.ts";

/** Returns a warning if the certificate `pem` does not cover the load balancer's host (`advertise.shared`). */
export function sharedNameWarning({ node, advertise, tls, peers }: NodeConfig, pem: string): string | undefined {
  if (advertise.shared === undefined || tls === undefined) return undefined;
  const host = hostnameOf(new URL(advertise.shared));
  if (isValidForHost(pem, tls.certFile, host)) return undefined;
  const problem = `${tls.certFile} is not valid for ${host} of advertise.shared`;
  if (peers?.tls?.renew === true && tls.certFile === peers.tls.certFile) {
    return `${problem} yet; the running node adds it as soon as a member with the CA's key runs with that setting`;
  }
  const warning = `${problem}, so clients fail there unless a proxy terminates TLS; have it issued for that name too`;
  if (peers?.tls?.renew === true) return warning;
  return `${warning}; if meridian created it: meridian cert create-node ${node} --force --add-host ${host}`;
}

export function isValidForHost(pem: string, file: string, host: string): boolean {
  const [certificate] = leafFirst(parseCertificates(pem, file));
  // Clients written in Go ignore the common name, and take a wildcard only for a whole label.
  const goRules = { subject: "never", partialWildcards: false } as const;
  return (isIP(host) === 0 ? certificate.checkHost(host, goRules) : certificate.checkIP(host)) !== undefined;
}
