/** The warnings of `config check` about the configured certificates. It reads no private key. */
import type { NodeConfig } from "../../../shared/config/config.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { alertSentence } from "../../../shared/status/alert.ts";
import { certificateAlerts, certificateAt, type OwnedCertificate } from "../../../shared/status/certificates.ts";
import { readPemFile } from "../../platform/files/secret-file.ts";
import { leafFirst, parseCertificates } from "../../platform/tls/chain.ts";
import { checkChain, type TlsFiles } from "../../platform/tls/check-material.ts";
import { sharedNameWarning } from "../../platform/tls/shared-name.ts";

export async function certificateWarnings(config: NodeConfig): Promise<readonly string[]> {
  const warnings = new Set<string>();
  const certificates: OwnedCertificate[] = [];
  // A node with `selfIssue` creates its certificate when it starts.
  const peerFiles = config.peers?.tls?.selfIssue === true ? undefined : config.peers?.tls;
  const configured: readonly (TlsFiles | undefined)[] = [config.tls, peerFiles];
  for (const files of configured.filter((one) => one !== undefined)) {
    const { certFile, caFile } = files;
    try {
      const pem = await readPemFile(certFile);
      const ca = caFile === undefined ? undefined : await readPemFile(caFile);
      const dates = checkChain(leafFirst(parseCertificates(pem, certFile)), files, ca);
      certificates.push(...dates.map((one) => ({ ...certificateAt(one, Date.now()), holder: certFile })));
      const missingName = files === config.tls ? sharedNameWarning(config, pem) : undefined;
      if (missingName !== undefined) warnings.add(missingName);
    } catch (cause) {
      warnings.add(`cannot tell whether ${certFile} is valid: ${messageOf(cause)}`);
    }
  }
  return [...warnings, ...Array.from(certificateAlerts(certificates), alertSentence)];
}
