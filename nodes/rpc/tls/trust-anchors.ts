/**
 * OpenSSL ends a chain only at a self-signed certificate, or at one that is marked as trusted. But cert-manager writes
 * an intermediate to `ca.crt` when its issuer does not know the root, and Node's servers ignore
 * `allowPartialTrustChain`. So such a CA is marked, in the form that `openssl x509 -addtrust` writes. OpenSSL does not
 * check the dates of a marked intermediate, so it is marked only while it is valid.
 */
import { X509Certificate } from "node:crypto";

const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;
/** In DER: SEQUENCE { SEQUENCE { serverAuth, clientAuth } }. */
const TRUSTED_USES = "3016301406082b0601050507030106082b06010505070302";

/**
 * Returns `pem` for a given time, with a mark on each CA that is valid then and has no valid issuer there. CAs that are
 * not valid are left out, because OpenSSL prefers one of them to a valid copy that the peer sends. If none is valid
 * they all stay: without any, Node would trust the public CAs.
 */
export function withTrustAnchors(pem: string): (nowMs: number) => string {
  const all = (pem.match(CERTIFICATE) ?? []).map((block) => [block, new X509Certificate(block)] as const);
  const issuers = new Map(all.map(([block, cert]) => [block, all.filter(([, issuer]) => cert.checkIssued(issuer))]));
  return (nowMs) => {
    const valid = new Map(all.filter(([, cert]) => isValidAt(cert, nowMs)));
    if (valid.size === 0) return pem;
    return pem.replaceAll(CERTIFICATE, (block) => {
      const cert = valid.get(block);
      if (cert === undefined) return "";
      return cert.ca && issuers.get(block)?.some(([issuer]) => valid.has(issuer)) !== true ? markTrusted(cert) : block;
    });
  };
}

function isValidAt({ validFromDate, validToDate }: X509Certificate, nowMs: number): boolean {
  return validFromDate.getTime() <= nowMs && nowMs <= validToDate.getTime();
}

function markTrusted({ raw }: X509Certificate): string {
  const base64 = Buffer.concat([raw, Buffer.from(TRUSTED_USES, "hex")]).toString("base64");
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${base64.replaceAll(/.{1,64}/g, "$&\n")}-----END TRUSTED CERTIFICATE-----`;
}
