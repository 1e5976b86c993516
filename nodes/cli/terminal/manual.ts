import { fileURLToPath } from "node:url";
import { packageFile } from "../../../shared/package-files.ts";

/** Returns where this installation has a page of the manual, so that a hint leads to it from any directory. */
export function manualPath(page: `docs/${string}`): string {
  return fileURLToPath(packageFile(page));
}
