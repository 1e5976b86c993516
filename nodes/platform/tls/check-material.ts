/** Finds at load time the mistakes that would otherwise show only as failed handshakes. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";

import { certifiedNode } from "../../../shared/cluster/certified-node.ts";
import type { TlsMaterial } from "../../ports/tls.ts";

export type TlsFiles = { readonly certFile: string; readonly keyFile: string; readonly caFile?: string };

/** Extended key usages. Source: RFC 5280, section 4.2.1.12. */
export const SERVER_AND_CLIENT_AUTH = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"] as const;

/** In ms since 1970. */
export type Validity = { readonly startMs: number; readonly expiryMs: number };

/**
 * Returns when the whole chain is valid. `node` is given for mutual TLS.
 * @throws with a message that names the file.
 */
export function checkMaterial(material: TlsMaterial, files: TlsFiles, node?: string): Validity {
  const chain = certificatesIn(material.cert, files.certFile);
  const [leaf] = chain;
  if (!leaf.checkPrivateKey(privateKeyIn(material.key, files.keyFile))) {
    throw new Error(`${files.keyFile} is not the key of ${files.certFile}`);
  }
  createSecureContext(material);
  if (node !== undefined) checkNodeCertificate(leaf, files.certFile, node);
  const startMs = Math.max(...chain.map(({ validFromDate }) => validFromDate.getTime()));
  const expiryMs = Math.min(...chain.map(expiryMsOf));
  if (files.caFile === undefined) return { startMs, expiryMs };

  const issuers = certificatesIn(material.ca ?? "", files.caFile).filter((ca) =>
    chain.some((link) => link.verify(ca.publicKey)),
  );
  if (issuers.length === 0) throw new Error(`${files.certFile} is not signed by an authority in ${files.caFile}`);
  return { startMs, expiryMs: Math.min(expiryMs, Math.max(...issuers.map(expiryMsOf))) };
}

function expiryMsOf({ validToDate }: X509Certificate): number {
  return validToDate.getTime();
}

function checkNodeCertificate(certificate: X509Certificate, file: string, node: string): void {
  const fields = certificate.toLegacyObject();
  const named = certifiedNode(fields);
  if (named !== node) throw new Error(`${file} is a certificate for ${named ?? "no node"}, and this node is ${node}`);
  if (SERVER_AND_CLIENT_AUTH.some((usage) => fields.ext_key_usage?.includes(usage) === false)) {
    throw new Error(`${file} needs both extended key usages, serverAuth and clientAuth`);
  }
}

function certificatesIn(pem: string, file: string): readonly [X509Certificate, ...X509Certificate[]] {
  const [first = "", ...rest] = pem.match(/-----BEGIN CERTIFICATE-----[^-]*(?:-----END CERTIFICATE-----)?/g) ?? [];
  try {
    return [new X509Certificate(first), ...rest.map((block) => new X509Certificate(block))];
  } catch (cause) {
    throw new Error(`${file} is not a certificate in PEM format`, { cause });
  }
}

function privateKeyIn(pem: string, file: string): KeyObject {
  try {
    return createPrivateKey(pem);
  } catch (cause) {
    throw new Error(`${file} is not a private key in PEM format without a passphrase`, { cause });
  }
}
