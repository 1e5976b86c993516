/** A directory of `NAME.crt` and `NAME.key` files, where NAME is `ca` or a node. */

import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import type { TlsMaterial } from "../../ports/tls.ts";
import { commitFile, stageFile } from "../files/directories.ts";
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
  await stageFile(keyFile, key);
  await stageFile(certFile, cert, { mode: 0o666 });
  for (const path of [keyFile, certFile]) await commitFile(path);
  return { certFile, keyFile };
}
