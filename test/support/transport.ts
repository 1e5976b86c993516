/**
 * How tests reach the registry listener of a node in this process. It is plain HTTP, except in the projects `tls-main`
 * and `tls-threads` of `vitest.config.ts`, which run the tests of connections again over TLS.
 */
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import process from "node:process";
import { connect as connectTls } from "node:tls";
import type { NodeConfig } from "../../shared/config/config.ts";
import { CERTIFICATE, SELF_SIGNED } from "./fixtures/tls-server.ts";

const HOST = "127.0.0.1";
const GIVEN_THREADS = process.env["MERIDIAN_TEST_TLS_THREADS"];

/** `undefined` outside those two projects. */
export const TLS_THREADS = GIVEN_THREADS === undefined ? undefined : Number(GIVEN_THREADS);

const tlsPorts = new Set<number>();

/** Has the tests' clients use TLS on this port, and trust the self-signed certificate. */
export function registerTlsPort(port: number): Disposable {
  tlsPorts.add(port);
  return { [Symbol.dispose]: () => void tlsPorts.delete(port) };
}

/** Returns `undefined` for a plain port. */
export function caOf(port: number): string | undefined {
  return tlsPorts.has(port) ? CERTIFICATE : undefined;
}

/** Writes the self-signed certificate into `folder`, and returns the configuration that uses it; none if plain. */
export async function configureTls(folder: string, threads = TLS_THREADS): Promise<Partial<Pick<NodeConfig, "tls">>> {
  if (threads === undefined) return {};
  const tls = { certFile: join(folder, "registry.crt"), keyFile: join(folder, "registry.key"), threads };
  await writeFile(tls.certFile, CERTIFICATE);
  await writeFile(tls.keyFile, SELF_SIGNED.current().key, { mode: 0o600 });
  return { tls };
}

/** Resolves after the handshake. `tcp` is the connection below `socket`, or `socket` itself without TLS. */
export async function connectTo(port: number, ca = caOf(port)): Promise<{ socket: Socket; tcp: Socket }> {
  const tcp = connect({ host: HOST, port, noDelay: true });
  await once(tcp, "connect");
  if (ca === undefined) return { socket: tcp, tcp };
  const socket = connectTls({ socket: tcp, host: HOST, ca });
  await once(socket, "secureConnect");
  return { socket, tcp };
}
