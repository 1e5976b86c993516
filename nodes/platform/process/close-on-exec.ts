/**
 * Keeps clients' sockets from child processes. Node passes a socket to a TLS thread as a duplicate of its descriptor,
 * and so does `sendfile/file-sender.ts`; a duplicate lacks the flag FD_CLOEXEC. A scanner that inherited one would keep
 * that connection open until it exits. Only Linux is affected: on macOS, libuv passes no other descriptor to a child.
 */
import { existsSync, readdirSync } from "node:fs";
import { cFunctions } from "../system/c-library.ts";

const DESCRIPTORS = "/proc/self/fd";
const STANDARD_ERROR = 2;
const F_SETFD = 2;
const FD_CLOEXEC = 1;

/** Call this on the main thread, right before starting a program. That thread makes the duplicates, so none is missed. */
export function setCloseOnExec(): void {
  if (!existsSync(DESCRIPTORS)) return;
  const fcntl = cFunctions({ fcntl: { arguments: ["i32", "i32", "i32"], return: "i32" } })?.fcntl;
  for (const descriptor of readdirSync(DESCRIPTORS).map(Number)) {
    if (descriptor > STANDARD_ERROR) fcntl?.(descriptor, F_SETFD, FD_CLOEXEC);
  }
}
