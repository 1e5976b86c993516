/** A `node:http2` connection with a flow-control window for high latency, and pings that detect a dead peer. */
import { type ClientHttp2Session, connect as connectHttp2 } from "node:http2";
import { connect, type Socket } from "node:net";
import { parseHostPort } from "../../../shared/host-port.ts";
import { RPC_WINDOW_BYTES } from "../../../shared/limits.ts";
import type { PeerAddress } from "../../ports/peers.ts";
import type { StartTls } from "../tls/link-tls.ts";
import { OPEN_TIMEOUT_MS, type PeerTransport } from "./connection.ts";

const PING_PERIOD_MS = 10_000;
const PING_TIMEOUT_MS = 5_000;
const HIGH_RTT_MS = 100;
/** Consecutive slow pings before the window grows. A single one may only mean that either process was busy. */
const HIGH_RTT_PINGS = 3;
export const FAR_WINDOW_BYTES = 2 * RPC_WINDOW_BYTES;

export type Http2Transport = PeerTransport & { readonly session: ClientHttp2Session };

/** `delayMs` returns the time to add to each timeout, for the current delay of the link. */
export function openHttp2Transport(
  address: PeerAddress,
  resolved = address,
  startTls?: StartTls,
  delayMs: () => number = () => 0,
): Http2Transport {
  const target = parseHostPort(resolved);
  if (target === undefined) throw new TypeError(`${address} is not a host and a port`);
  const plain = connect({ host: target.host, port: target.port, noDelay: true });
  const socket = startTls?.(plain) ?? plain;
  const session = connectHttp2(`${startTls === undefined ? "http" : "https"}://${address}`, {
    createConnection: () => socket,
    settings: { enablePush: false, initialWindowSize: RPC_WINDOW_BYTES },
    // Node counts what its streams hold in memory against this limit, and closes streams that are read slowly when it
    // is reached.
    maxSessionMemory: Number.MAX_SAFE_INTEGER,
  });
  let isOpen = false;
  const opened = waitForSettings(session, OPEN_TIMEOUT_MS + delayMs()).then(() => {
    isOpen = true;
    // The setting above widens only the windows of the streams. The connection has one of its own, for everything that
    // its streams have not read.
    session.setLocalWindowSize(RPC_WINDOW_BYTES);
    growWindowIfHighRtt(session, HIGH_RTT_PINGS);
    keepAlive(session, socket, delayMs);
  });
  return {
    session,
    opened,
    isReady: () => isOpen && !session.closed && !session.destroyed,
    drain: () => session.close(),
    destroy: () => destroy(session, socket),
  };
}

/**
 * Node replenishes a window only when half of it is used, so a link stays full only if that half lasts a round trip.
 * Near peers keep the smaller window: they can outrun the disk, and each stream then holds its whole window in memory.
 */
function growWindowIfHighRtt(session: ClientHttp2Session, pingsLeft: number): void {
  if (session.destroyed || session.closed) return;
  if (pingsLeft === 0) {
    session.settings({ initialWindowSize: FAR_WINDOW_BYTES });
    session.setLocalWindowSize(FAR_WINDOW_BYTES);
    return;
  }
  session.ping((error, roundTripMs) => {
    if (error === null && roundTripMs > HIGH_RTT_MS) growWindowIfHighRtt(session, pingsLeft - 1);
  });
}

function destroy(session: ClientHttp2Session, socket: Socket): void {
  session.destroy();
  socket.destroy();
}

/**
 * Resolves when the other side has answered in HTTP/2.
 * @throws when the attempt failed or took too long.
 */
async function waitForSettings(session: ClientHttp2Session, timeoutMs: number): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<undefined>();
  // Errors also arrive here later; callers then learn of them by the end of their streams.
  session.on("error", reject);
  session.once("close", () => reject(new Error("the connection was closed")));
  session.once("remoteSettings", () => resolve(undefined));
  const timer = setTimeout(() => reject(new Error("the connection attempt timed out")), timeoutMs);
  try {
    await promise;
  } finally {
    clearTimeout(timer);
  }
}

/** Any received byte counts as a ping reply: on a slow link the real one queues behind blob chunks. */
function keepAlive(session: ClientHttp2Session, socket: Socket, delayMs: () => number): void {
  const pingTimer = setInterval(() => {
    // A session throws when it is used after its end, which may be before the event that reports the end. One that is
    // closing sends no pings.
    if (session.destroyed || session.closed) return;
    const { bytesRead } = socket;
    session.ping(() => undefined);
    const expectAnswer = (): void => {
      if (socket.bytesRead === bytesRead) session.destroy(new Error("a ping was not answered"));
    };
    setTimeout(expectAnswer, PING_TIMEOUT_MS + delayMs()).unref();
  }, PING_PERIOD_MS);
  pingTimer.unref();
  session.once("close", () => clearInterval(pingTimer));
}
