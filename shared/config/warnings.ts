/** What a node starts with, although it is hardly what was meant. */
import type { NodeConfig } from "./sections.ts";

export function configWarnings({ advertise: { registry, shared }, auth }: NodeConfig): readonly string[] {
  const warnings: string[] = [];
  if (shared === undefined) return warnings;
  if (registry === shared) {
    warnings.push(
      "advertise.registry is the same as advertise.shared; give it an address that leads to this node or its region alone, for fronts and mirror lists",
    );
  }
  if (auth?.sso?.consoleUrls?.every((url) => new URL(url).origin !== shared) === true) {
    warnings.push(`auth.sso.consoleUrls lacks ${shared}, so the console there has no single sign-on`);
  }
  return warnings;
}
