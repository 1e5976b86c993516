/**
 * Runs the bundle if it was built from the present sources, or else the sources. In JavaScript, because loading the type
 * stripper for this file alone would cost an installed package much of what the bundle saves.
 */
import { BUNDLE, isBundleCurrent } from "./fingerprint.mjs";

const [first = "--help", second] = process.argv.slice(2);
// Help and completion load the command that follows them. Without one, they load no more than `version` does.
const isAboutNext = ["help", "__complete"].includes(first);
const command = isAboutNext ? (second ?? "version") : first.replace(/^-.*/s, "version");

if (isBundleCurrent(command)) {
  // Node parses the map of each file that it loads. Only a node's log and MERIDIAN_DEBUG show stack traces.
  if (command === "serve" || (process.env["MERIDIAN_DEBUG"] ?? "") !== "") {
    process.getBuiltinModule("node:module").setSourceMapsSupport(true, { nodeModules: true });
  }
  await import(new URL("main.js", BUNDLE).href);
} else {
  await import("../main.ts");
}
