/**
 * Node puts whatever it reads from a connection into newly allocated memory, 64 KiB at a time. Left to the garbage
 * collector, tens of mebibytes pile up between two collections: each read then lands in pages that the kernel has to
 * supply and the processor has not cached, and V8 responds to the growth by marking the whole heap. Memory that is
 * freed at once is reused by the next read. Measured on a bare HTTP server, receiving a gibibyte takes 0.6 s of
 * processor time instead of 1.7.
 */

/** Frees `memory` now. This detaches all its views, so the caller must be their only user. */
export function freeMemory(memory: ArrayBufferLike): void {
  try {
    if (memory instanceof ArrayBuffer && !memory.detached) memory.transfer(0);
  } catch {
    // Node may forbid detaching its buffers. The garbage collector then frees them.
  }
}
