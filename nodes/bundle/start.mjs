/**
 * Runs the bundle if it was built from the present sources, or else the sources. In JavaScript, because loading the type
 * stripper for this file alone would cost an installed package much of what the bundle saves.
 */
import { setSourceMapsSupport } from "node:module";
import { BUNDLE, isBundleCurrent } from "./fingerprint.mjs";

if (isBundleCurrent()) {
  setSourceMapsSupport(true, { nodeModules: true });
  await import(new URL("main.js", BUNDLE).href);
} else {
  await import("../main.ts");
}
