/** Handles `--cert` and `--key`: a certificate for clients that another CA issues and renews. */

import { messageOf } from "../../../shared/oci/errors.ts";
import { readMaterial } from "../../platform/tls/certificate-files.ts";
import { checkMaterial } from "../../platform/tls/check-material.ts";
import { isValidForHost } from "../../platform/tls/shared-name.ts";
import { usageError } from "../terminal/cli-error.ts";
import { shellWord } from "../terminal/shell-word.ts";
import type { SetupFile } from "./setup-files.ts";
import type { Layout } from "./setup-options.ts";

export const CERTBOT_HOOK = "/etc/letsencrypt/renewal-hooks/deploy/meridian";

/** Checks the certificate. Returns the service's copies of it, and the script that updates them. */
export async function publicCertificateFiles(layout: Layout, host: string): Promise<readonly SetupFile[]> {
  const { publicTls, publicCopy } = layout;
  if (publicTls === undefined) return [];
  try {
    const { material, dates } = checkMaterial(await readMaterial(publicTls), publicTls);
    if (!isValidForHost(material.cert, publicTls.certFile, host)) throw new Error(`it is not valid for ${host}`);
    if (dates.some(({ role, expiryMs }) => role !== "optional-ca" && expiryMs < Date.now())) {
      throw new Error("it has expired");
    }
    if (!layout.isService) return [];
    const commands = (["keyFile", "certFile"] as const).map(
      (name) => `install -g meridian -m 640 ${shellWord(publicTls[name])} ${publicCopy[name]}\n`,
    );
    return [
      { path: publicCopy.certFile, text: material.cert },
      { path: publicCopy.keyFile, text: material.key },
      { path: copyScriptOf(layout), text: `#!/bin/sh -e\n${commands.join("")}`, mode: 0o755 },
    ];
  } catch (cause) {
    throw usageError(
      `cannot use --cert: ${messageOf(cause)}`,
      `give a certificate for ${host} and its key, as PEM files`,
    );
  }
}

/** certbot runs the scripts in its hook directory after each renewal. */
export function copyScriptOf({ publicTls, directory }: Layout): string {
  const isCertbot = publicTls?.certFile.startsWith("/etc/letsencrypt/live/") === true;
  return isCertbot ? CERTBOT_HOOK : `${directory}/copy-certificate`;
}
