/**
 * For every `import`, Node follows symbolic links and looks for the nearest `package.json`. A node has nine hundred
 * imports of its own sources, and for those there is nothing to find out: each names a TypeScript module by its exact
 * relative path. Saying so saves a sixth of the start. The alternative was a bundle, and with it a build step.
 */
import { readFileSync } from "node:fs";
import { type LoadHookSync, type ResolveHookSync, registerHooks } from "node:module";

const format = "module-typescript";

const resolve: ResolveHookSync = (specifier, context, nextResolve) => {
  if (!specifier.startsWith(".") || !specifier.endsWith(".ts")) return nextResolve(specifier, context);
  return { url: new URL(specifier, context.parentURL).href, format, shortCircuit: true };
};

/** Reads text in one call, where Node would read bytes and decode them. Installed sources need `strip-types.mjs`. */
const load: LoadHookSync = (url, context, nextLoad) => {
  if (context.format !== format || url.includes("/node_modules/")) return nextLoad(url, context);
  return { source: readFileSync(new URL(url), "utf8"), format, shortCircuit: true };
};

/** Runs an `import` of own sources. The shortcuts end with it, because any hook makes packages load slower. */
export async function importQuickly<Module>(importing: () => Promise<Module>): Promise<Module> {
  const hooks = registerHooks({ resolve, load });
  try {
    return await importing();
  } finally {
    hooks.deregister();
  }
}
