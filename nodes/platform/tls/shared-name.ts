import { isIP } from "node:net";
import type { NodeConfig } from "../../../shared/config/config.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { leafFirst, parseCertificates } from "./chain.ts";

/** Returns a warning if the certificate `pem` does not cover the load balancer's host (`advertise.shared`). */
export function sharedNameWarning({ node, advertise, tls, peers }: NodeConfig, pem: string): string | undefined {
  if (advertise.shared === undefined || tls === undefined) return undefined;
  const host = new URL(advertise.shared).hostname.replaceAll(/[[\]]/g, "");
  if (isValidForHost(pem, tls.certFile, host)) return undefined;
  const warning = `${tls.certFile} is not valid for ${host} of advertise.shared, so clients fail there unless a proxy terminates TLS; have it issued for that name too`;
  const command = `meridian cert create-node ${node} --force`;
  if (peers?.tls?.renew !== true) return `${warning}; if meridian created it: ${command} --add-host ${host}`;
  if (tls.certFile !== peers.tls.certFile) return warning;
  const ownHost = advertise.registry === undefined ? "HOST" : hostnameOf(new URL(advertise.registry));
  return `${warning}: in a directory with ca.key, run \`${command} --dir . --host ${ownHost} ${host}\`, then cp the two new files over it and ${tls.keyFile}`;
}

export function isValidForHost(pem: string, file: string, host: string): boolean {
  const [certificate] = leafFirst(parseCertificates(pem, file));
  // Clients written in Go ignore the common name, and take a wildcard only for a whole label.
  const goRules = { subject: "never", partialWildcards: false } as const;
  return (isIP(host) === 0 ? certificate.checkHost(host, goRules) : certificate.checkIP(host)) !== undefined;
}
