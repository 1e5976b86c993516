/** `promote` under a gate, with a script in Trivy's place whose scan lasts until the test lets it end. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { GatedCluster } from "../../support/security/gated-cluster.ts";
import { alpineWithMusl, installDatabase } from "../../support/security/trivy-data.ts";

const FINDING = { VulnerabilityID: "CVE-2099-1", PkgName: "musl", Severity: "CRITICAL" };
const REPORT = { SchemaVersion: 2, Results: [{ Class: "os-pkgs", Type: "alpine", Vulnerabilities: [FINDING] }] };

test("promote waits for a pending scan and obeys its result; after --timeout, it warns and goes on", async () => {
  await using cluster = await GatedCluster.create();
  const [command, finished] = [join(cluster.folder, "trivy"), join(cluster.folder, "finished")];
  const script = `#!/bin/sh\nuntil [ -e '${finished}' ]; do sleep 0.1; done\necho '${JSON.stringify(REPORT)}'\n`;
  await writeFile(command, script, { mode: 0o755 });
  await installDatabase(cluster.folder, {});
  const trivy = { command, cacheDir: cluster.folder, skipDbUpdate: true };
  const { client, registry } = await cluster.add("eu", { scanner: { trivy } });
  await cluster.apply({ security: [{ match: "prod", blockSeverity: "critical", unscanned: "allow" }] });
  await client.pushManifest("staging", "v1", ...alpineWithMusl("1"));
  const promote = (tag: string) => ["promote", `${registry}/staging:v1`, `${registry}/prod:${tag}`];

  const impatient = await type([...promote("early"), "--timeout", "1s"]);
  const waiting = Promise.withResolvers<true>();
  const promoting = type(promote("v1"), {
    onErr: (text) => text.includes("waiting for the scan") && waiting.resolve(true),
  });
  await Promise.race([waiting.promise, promoting]);
  await writeFile(finished, "");

  expect(impatient).toMatchObject({ exitCode: 0, err: expect.stringContaining("the scan has not finished") });
  expect(await promoting).toMatchObject({ exitCode: 4, err: expect.stringContaining("CVE-2099-1") });
  expect((await client.getManifest("prod", "v1")).status).toBe(404);
});
