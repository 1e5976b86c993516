/** Builds and runs the Go program in this folder. Unlike Debian's containerd, it waits only 30 s for response headers. */
import { join } from "node:path";
import { PROJECT, run } from "../deploy/programs.ts";

/** With empty caches, Go first downloads the modules and compiles them with its standard library. */
export const BUILD_MS_MAX = 900_000;

/** Kept between runs, so that Go links it only after a change. */
export const CONTAINERD_CLIENT = join(PROJECT, ".cache", "containerd-client");

export async function buildContainerdClient(): Promise<void> {
  await run("go", ["build", "-buildvcs=false", "-o", CONTAINERD_CLIENT], {
    cwd: import.meta.dirname,
    env: { CGO_ENABLED: "0" },
  });
}

/** Returns the digest of the image that was pushed or pulled. `main.go` has the usage. */
export async function containerdClient(...words: readonly string[]): Promise<string> {
  return (await run(CONTAINERD_CLIENT, words)).stdout.trim();
}
