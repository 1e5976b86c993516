/**
 * For every `import`, Node follows symbolic links and looks for the nearest `package.json`. A node has nine hundred
 * imports of its own sources, and for those there is nothing to find out: each names a TypeScript module by its exact
 * relative path. Saying so saves a tenth of the start. The alternative was a bundle, and with it a build step.
 */
import { type ResolveHookSync, registerHooks } from "node:module";

const resolve: ResolveHookSync = (specifier, context, nextResolve) => {
  if (!specifier.startsWith(".") || !specifier.endsWith(".ts")) return nextResolve(specifier, context);
  return { url: new URL(specifier, context.parentURL).href, format: "module-typescript", shortCircuit: true };
};

/** Runs `load`, which imports own sources. The shortcut ends with it, because any hook makes packages load slower. */
export async function importQuickly<Module>(load: () => Promise<Module>): Promise<Module> {
  const hooks = registerHooks({ resolve });
  try {
    return await load();
  } finally {
    hooks.deregister();
  }
}
