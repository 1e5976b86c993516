import { getCACertificates } from "node:tls";

/** Node's CAs, including `NODE_EXTRA_CA_CERTS`, and the system's, which `SSL_CERT_FILE` and `SSL_CERT_DIR` select. */
export function defaultCas(): string[] {
  return getCACertificates().concat(getCACertificates("system"));
}
