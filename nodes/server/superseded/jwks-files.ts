import { readFile } from "node:fs/promises";
import { parseJwks } from "../../../shared/auth/jwks.ts";
import type { IssuerKey } from "../../../shared/auth/oidc-rule.ts";
import type { NodeConfig } from "../../../shared/config/sections.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Node } from "../../node.ts";
import { StartError } from "../start-error.ts";

const RELOAD_MS = 2_000;

/**
 * Loads the JWKS files of the OIDC rules, and reloads them until the cluster has an `oidc` section. If a reload fails, the previous keys stay in
 * use. The reload worker reports a failure then, and also when keys are skipped. @throws {StartError} when a file is
 * unreadable or not a key set at the start.
 */
export async function loadJwksFiles(config: NodeConfig, { operations, workers }: Node): Promise<void> {
  const { directory } = operations.accounts;
  const isIgnored = (): boolean => directory.section("oidc") !== undefined;
  if (isIgnored()) return;
  for (const [index, file] of jwksFilesOf(config).entries()) {
    directory.setIssuerKeys(file, await readJwksAtStart(file));
    const load = async (): Promise<readonly string[]> => {
      const { keys, problems } = parseJwks(await readFile(file));
      directory.setIssuerKeys(file, keys);
      return problems;
    };
    workers.every(RELOAD_MS, {
      name: `jwks-file-${index + 1}`,
      retryMs: () => RELOAD_MS,
      work: async () => {
        if (isIgnored()) return;
        const problems = await load().catch((cause: unknown) => {
          throw new Error(`cannot reload ${file}, so its last keys stay: ${messageOf(cause)}`);
        });
        if (problems.length > 0) throw new Error(`applied ${file}, but ${problems.join(", and ")}`);
      },
    });
  }
}

export function jwksFilesOf({ auth }: NodeConfig): readonly string[] {
  return [...new Set(auth?.oidc?.flatMap(({ jwksFile }) => jwksFile ?? []))];
}

/** @throws {StartError} */
export async function readJwksAtStart(file: string): Promise<readonly IssuerKey[]> {
  try {
    return parseJwks(await readFile(file)).keys;
  } catch (cause) {
    const what = `cannot use the jwksFile of auth.oidc: ${messageOf(cause)}`;
    const hint = "correct the file or its path; for Kubernetes, kubectl get --raw /openid/v1/jwks prints the keys";
    throw new StartError({ kind: "usage", what, where: file, hint });
  }
}
