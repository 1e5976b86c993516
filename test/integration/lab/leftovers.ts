/** Looks for what a lab may have left behind. */
import { once } from "node:events";
import { connect } from "node:net";

export const LOOPBACK = "127.0.0.1";

export function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

export async function isListening(port: number): Promise<boolean> {
  const socket = connect({ host: LOOPBACK, port });
  try {
    await once(socket, "connect");
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

export function portOf(address: string): number {
  return Number(address.split(":")[1]);
}
