/** Validates certificates and keys at load time, to catch errors that would otherwise appear as failed handshakes. */
import { createPrivateKey, type KeyObject, type X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";

import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import { describeCertificate, type NodeCertificate } from "../../../shared/cluster/node-certificate.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { CertificateDates } from "../../../shared/status/certificates.ts";
import type { TlsMaterial } from "../../ports/tls.ts";
import { type Chain, leafFirst, parseCertificates, peerDates, registryDates } from "./chain.ts";

export type TlsFiles = { readonly certFile: string; readonly keyFile: string; readonly caFile?: string };

/** Extended key usages. Source: RFC 5280, section 4.2.1.12. */
export const SERVER_AND_CLIENT_AUTH = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"] as const;

export type CheckedMaterial = {
  /** The chain is reordered to begin with the leaf, which OpenSSL requires. */
  readonly material: TlsMaterial;
  readonly leaf: NodeCertificate;
  readonly dates: readonly CertificateDates[];
};

/** For mutual TLS, `node` is the name that the certificate must have. @throws with a message that names the file. */
export function checkMaterial(loaded: TlsMaterial, files: TlsFiles, node?: string): CheckedMaterial {
  const all = parseCertificates(loaded.cert, files.certFile);
  const key = parsePrivateKey(loaded.key, files.keyFile);
  const chain = leafFirst(all, key);
  const [leaf] = chain;
  if (!leaf.checkPrivateKey(key)) throw new Error(`${files.keyFile} is not the key of ${files.certFile}`);
  const material = chain === all ? loaded : { ...loaded, cert: chain.join("") };
  try {
    createSecureContext(material);
  } catch (cause) {
    throw new Error(`OpenSSL refuses ${files.certFile} or its key: ${messageOf(cause)}`, { cause });
  }
  if (node !== undefined) checkNodeCertificate(leaf, files.certFile, node);
  return { material, leaf: describeCertificate(leaf), dates: checkChain(chain, files, material.ca) };
}

/** Returns the dates on which handshakes depend. `ca` is the content of `caFile`. @throws as `checkMaterial` does. */
export function checkChain(chain: Chain, { certFile, caFile }: TlsFiles, ca = ""): readonly CertificateDates[] {
  if (caFile === undefined) return registryDates(chain);
  const dates = peerDates(chain, parseCertificates(ca, caFile));
  if (dates === undefined) throw new Error(`${certFile} is not signed by a CA in ${caFile}`);
  return dates;
}

function checkNodeCertificate(certificate: X509Certificate, file: string, node: string): void {
  const fields = certificate.toLegacyObject();
  const owner = certifiedNode(fields);
  if (owner !== node) throw new Error(`${file} is a certificate for ${owner ?? "no node"}, and this node is ${node}`);
  if (SERVER_AND_CLIENT_AUTH.some((usage) => fields.ext_key_usage?.includes(usage) === false)) {
    throw new Error(`${file} needs both extended key usages, serverAuth and clientAuth`);
  }
}

export function parsePrivateKey(pem: string, file: string): KeyObject {
  try {
    return createPrivateKey(pem);
  } catch (cause) {
    throw new Error(`${file} is not a private key in PEM format without a passphrase`, { cause });
  }
}
