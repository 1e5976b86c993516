/** Reads a node's `auth.sso`, which counts until the cluster has an `sso` section. */
import type { NodeConfig } from "../../../shared/config/config.ts";
import { publishedSso } from "../../../shared/config/superseded/sso.ts";
import type { Accounts } from "../../cluster/accounts.ts";
import type { SsoOptions } from "../../http/sso/sign-on-in-force.ts";
import { readSecret } from "../auth-files.ts";

/** @throws {StartError} */
export async function readSsoSecret({ auth }: NodeConfig): Promise<string | undefined> {
  const file = auth?.sso?.clientSecretFile;
  return file === undefined ? undefined : await readSecret("sso.clientSecretFile", file);
}

/** Once the cluster has a section, the secret's file may be gone. @throws {StartError} when the secret is unusable. */
export async function loadNodeSso(config: NodeConfig, { directory }: Accounts): Promise<SsoOptions["superseded"]> {
  const { sso: section } = publishedSso(config.auth?.sso);
  if (section === undefined || directory.section("sso") !== undefined) return undefined;
  return { section, clientSecret: await readSsoSecret(config) };
}
