/** A directory of `NAME.crt` and `NAME.key` files, where NAME is `ca` or a node. */
import { mkdir, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";

import type { TlsMaterial } from "../../ports/tls.ts";
import type { TlsFiles } from "./check-material.ts";

export const CA_NAME = "ca";

export function certificatePaths(directory: string, name: string): TlsFiles {
  return { certFile: join(directory, `${name}.crt`), keyFile: join(directory, `${name}.key`) };
}

/** Returns the configuration keys that make a node use its files on both listeners. */
export function tlsConfigOf(
  directory: string,
  node: string,
): { readonly tls: TlsFiles; readonly peers: { readonly tls: Required<TlsFiles> } } {
  const tls = certificatePaths(directory, node);
  return { tls, peers: { tls: { caFile: certificatePaths(directory, CA_NAME).certFile, ...tls } } };
}

/** Writes both files before it replaces either, so that a full disk leaves the previous pair. */
export async function saveCertificate(directory: string, name: string, { cert, key }: TlsMaterial): Promise<TlsFiles> {
  const { certFile, keyFile } = certificatePaths(directory, name);
  await mkdir(directory, { recursive: true });
  await writeFile(`${keyFile}.new`, key, { mode: 0o600, flush: true });
  await writeFile(`${certFile}.new`, cert, { flush: true });
  await rename(`${keyFile}.new`, keyFile);
  await rename(`${certFile}.new`, certFile);
  return { certFile, keyFile };
}
