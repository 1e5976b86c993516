/** Locates the built web console. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { packageFile } from "../../../shared/package-files.ts";

/** The launcher sets the variable when it has built the console outside the package. */
export const CONSOLE_DIRECTORY =
  process.env["MERIDIAN_CONSOLE_DIR"] ?? fileURLToPath(packageFile("nodes/console/dist"));

/** Returns `undefined` if the console is built. Only a checkout has a Makefile. */
export function whyConsoleIsMissing(): string | undefined {
  if (existsSync(join(CONSOLE_DIRECTORY, "index.html"))) return undefined;
  return existsSync(packageFile("Makefile")) ? "not built: run make console in the checkout" : "not built";
}
