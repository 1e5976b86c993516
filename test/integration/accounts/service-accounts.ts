import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { jsonOf } from "../../support/clients/registry-client.ts";
import { run } from "../../support/deploy/programs.ts";
import { basic, startSecuredNode } from "./secured-node.ts";

/** Follows docs/reference/pipelines.md. It borrows the API server of `env`, because one takes long to start. */
export async function expectServiceAccountLogin(env: NodeJS.ProcessEnv): Promise<void> {
  const kubectl = async (line: string): Promise<string> =>
    (await run("kubectl", line.split(" "), { env })).stdout.trim();
  await using folder = await mkdtempDisposable(join(tmpdir(), "meridian-jwks-"));
  const jwksFile = join(folder.path, "jwks.json");
  await writeFile(jwksFile, await kubectl("get --raw /openid/v1/jwks"));
  const { issuer }: { issuer: string } = JSON.parse(await kubectl("get --raw /.well-known/openid-configuration"));
  const claims = { "kubernetes.io": { namespace: "default", serviceaccount: { name: "builder" } } };
  await using node = await startSecuredNode({
    auth: { oidc: [{ issuer, jwksFile, audience: "registry", claims, name: "job" }] },
  });
  const whoIs = async (account: string) => {
    await kubectl(`create serviceaccount ${account}`);
    return await node
      .as(basic("any", await kubectl(`create token ${account} --audience=registry`)))
      .api("GET", "whoami");
  };

  expect(jsonOf(await whoIs("builder"))).toMatchObject({ name: "job" });
  expect((await whoIs("other")).status).toBe(401);
}
