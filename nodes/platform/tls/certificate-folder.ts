/** A directory of `NAME.crt` and `NAME.key` files, where NAME is `ca` or a node. */
import { mkdir, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";

import type { TlsMaterial } from "../../ports/tls.ts";
import type { TlsFiles } from "./check-material.ts";

export const AUTHORITY_NAME = "ca";

export function filesOf(folder: string, name: string): TlsFiles {
  return { certFile: join(folder, `${name}.crt`), keyFile: join(folder, `${name}.key`) };
}

/** Returns the configuration keys that make a node use its files on both listeners. */
export function tlsConfigOf(
  folder: string,
  node: string,
): { readonly tls: TlsFiles; readonly peers: { readonly tls: Required<TlsFiles> } } {
  const tls = filesOf(folder, node);
  return { tls, peers: { tls: { caFile: filesOf(folder, AUTHORITY_NAME).certFile, ...tls } } };
}

/** Writes both files before it replaces either, so that a full disk leaves the previous pair. */
export async function saveCertificate(folder: string, name: string, { cert, key }: TlsMaterial): Promise<TlsFiles> {
  const { certFile, keyFile } = filesOf(folder, name);
  await mkdir(folder, { recursive: true });
  await writeFile(`${keyFile}.new`, key, { mode: 0o600, flush: true });
  await writeFile(`${certFile}.new`, cert, { flush: true });
  await rename(`${keyFile}.new`, keyFile);
  await rename(`${certFile}.new`, certFile);
  return { certFile, keyFile };
}
