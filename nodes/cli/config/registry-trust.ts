/** Decides from the certificate of the answering node what a client or proxy needs in order to verify the nodes. */
import { X509Certificate } from "node:crypto";
import { getCACertificates } from "node:tls";
import { hostnameOf } from "../../../shared/host-port.ts";
import { readPemFile } from "../../platform/files/secret-file.ts";
import { type Chain, parseCertificates } from "../../platform/tls/chain.ts";
import { isValidForHost } from "../../platform/tls/shared-name.ts";
import { findLocalNode } from "../remote/local-node.ts";
import { warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";

export const ADD_REGISTRY_CA =
  "copy its ca.crt to the machines that use this file, and add --registry-ca with that path";

/** A chain is private if the system trusts none of it. `NODE_EXTRA_CA_CERTS` means nothing to other programs. */
export function hasPrivateCa(chain: Chain | undefined): chain is Chain {
  if (chain === undefined) return false;
  const trusted = [...getCACertificates("system"), ...getCACertificates("bundled")];
  return !trusted.some((pem) => isInChain(new X509Certificate(pem), chain));
}

/**
 * Returns the default of `--registry-ca`: the CA file of this machine's node, if clients need it. Warns of any other
 * private CA. `--ca-file` is no default, because a runtime refuses a path that its machine lacks.
 */
export async function defaultRegistryCa(chain: Chain | undefined, session: Session): Promise<string | undefined> {
  if (!hasPrivateCa(chain)) return undefined;
  const path = findLocalNode(session.environment)?.caFile;
  const localCas = path === undefined ? [] : parseCertificates(await readPemFile(path), path);
  if (localCas.some((ca) => isInChain(ca, chain))) return path;
  warn(session, `the registry has a private CA, which this file does not name; ${ADD_REGISTRY_CA}`);
  return undefined;
}

/** Warns if the nodes will be verified under a name that the answering node's certificate lacks. */
export function warnOfMissingName(chain: Chain | undefined, url: URL, advice: string, session: Session): void {
  const host = hostnameOf(url);
  if (chain === undefined || isValidForHost(chain[0].toString(), "the registry's certificate", host)) return;
  warn(session, `the registry's certificate is not valid for ${host}; ${advice}`);
}

function isInChain({ fingerprint256 }: X509Certificate, chain: Chain): boolean {
  return chain.some((certificate) => certificate.fingerprint256 === fingerprint256);
}
