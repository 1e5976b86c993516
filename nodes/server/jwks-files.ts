import { readFile } from "node:fs/promises";
import { parseJwks } from "../../shared/auth/jwks.ts";
import type { NodeConfig } from "../../shared/config/sections.ts";
import { messageOf } from "../../shared/oci/errors.ts";
import type { Node } from "../node.ts";
import { StartError } from "./start-error.ts";

const RELOAD_MS = 2_000;

/**
 * Loads the JWKS files of the OIDC rules, and reloads them periodically. If a reload fails, the previous keys stay in
 * use. The reload worker reports a failure then, and also when keys are skipped. @throws {StartError} when a file is
 * unreadable or not a key set at the start.
 */
export async function loadJwksFiles({ auth }: NodeConfig, { operations, workers }: Node): Promise<void> {
  const files = new Set(auth?.oidc?.flatMap(({ jwksFile }) => jwksFile ?? []));
  for (const [index, file] of [...files].entries()) {
    const load = async (): Promise<readonly string[]> => {
      const { keys, problems } = parseJwks(await readFile(file));
      operations.accounts.directory.setIssuerKeys(file, keys);
      return problems;
    };
    await load().catch((cause: unknown) => {
      const what = `cannot use the jwksFile of auth.oidc: ${messageOf(cause)}`;
      const hint = "correct the file or its path; for Kubernetes, kubectl get --raw /openid/v1/jwks prints the keys";
      throw new StartError({ kind: "usage", what, where: file, hint });
    });
    workers.every(RELOAD_MS, {
      name: `jwks-file-${index + 1}`,
      retryMs: () => RELOAD_MS,
      work: async () => {
        const problems = await load().catch((cause: unknown) => {
          throw new Error(`cannot reload ${file}, so its last keys stay: ${messageOf(cause)}`);
        });
        if (problems.length > 0) throw new Error(`applied ${file}, but ${problems.join(", and ")}`);
      },
    });
  }
}
