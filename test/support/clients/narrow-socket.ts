/**
 * Makes the operating system buffer only little of what is written to a socket, as on a slow line. On loopback it would
 * buffer mebibytes, which hides how a server treats a slow reader. Works only on Linux, by a system call that Node does
 * not offer for streams.
 */
import { dlopen } from "node:ffi";
import { readdirSync } from "node:fs";
import type { Socket } from "node:net";

/** Constants of include/uapi/asm-generic/socket.h. */
const SOL_SOCKET = 1;
const SO_SNDBUF = 7;
const SO_RCVBUF = 8;
const SO_ACCEPTCONN = 30;

const AF_INET = 2;
const SOCKADDR_IN_BYTES = 16;

const SIGNATURES = {
  setsockopt: { arguments: ["int32", "int32", "int32", "buffer", "uint32"], return: "int32" },
  getsockopt: { arguments: ["int32", "int32", "int32", "buffer", "buffer"], return: "int32" },
  getsockname: { arguments: ["int32", "buffer", "buffer"], return: "int32" },
} as const;

export function narrow(socket: Socket, bytes: number): void {
  setBuffer(fileOf(socket), SO_SNDBUF, bytes);
}

/** Keeps a client's receive buffer from growing. A large one opens its window so seldom that a slow reader looks idle. */
export function fixReceiveBuffer(socket: Socket, bytes: number): void {
  setBuffer(fileOf(socket), SO_RCVBUF, bytes);
}

/** Narrows what a listener of this process accepts from now on, whichever thread then owns the connection. */
export function narrowListener(port: number, bytes: number): void {
  const files = readdirSync("/proc/self/fd").map(Number);
  const listener = files.find((file) => isListener(file, port));
  if (listener === undefined) throw new Error(`this process does not listen on port ${port}`);
  setBuffer(listener, SO_SNDBUF, bytes);
}

function isListener(file: number, port: number): boolean {
  const { getsockname, getsockopt } = dlopen(null, SIGNATURES).functions;
  const address = Buffer.alloc(SOCKADDR_IN_BYTES);
  const accepts = int32(0);
  getsockopt(file, SOL_SOCKET, SO_ACCEPTCONN, accepts, int32(accepts.length));
  if (accepts.readInt32LE() === 0) return false;
  if (getsockname(file, address, int32(address.length)) !== 0) return false;
  return address.readUInt16LE(0) === AF_INET && address.readUInt16BE(2) === port;
}

function setBuffer(file: number, option: number, bytes: number): void {
  const size = int32(bytes);
  const failed = dlopen(null, SIGNATURES).functions.setsockopt(file, SOL_SOCKET, option, size, size.length);
  if (failed !== 0) throw new Error("the system does not let a socket be narrowed");
}

function int32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32LE(value);
  return bytes;
}

function fileOf(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, "_handle");
  const file: unknown = typeof handle === "object" && handle !== null ? Reflect.get(handle, "fd") : undefined;
  if (typeof file !== "number") throw new Error("a socket that is open has a file");
  return file;
}
