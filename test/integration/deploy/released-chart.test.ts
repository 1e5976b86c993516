/** The chart as the release workflow packs and pushes it. A node stands in for the registry. */
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { VERSION } from "../../../shared/version.ts";
import { run } from "../../support/deploy/programs.ts";
import { digestOf } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { startTestNode } from "../../support/test-node.ts";

const BUILD_MS_MAX = 300_000;

describe("the released chart", { ...needs("helm"), timeout: BUILD_MS_MAX }, () => {
  test("is pushed as an OCI chart, whose pods run the released image", async () => {
    const { path, remove } = await temporaryFolder();
    onTestFinished(remove);
    await using node = await startTestNode();
    const image = `127.0.0.1:${node.client.port}/acme/meridian`;
    const chart = join(path, `chart-meridian-${VERSION}.tgz`);
    const env = { KUBECONFIG: "/dev/null", DOCKER_CONFIG: path, HELM_CONFIG_HOME: path, HELM_CACHE_HOME: path };
    const helm = async (...words: readonly string[]) => await run("helm", [...words, "--plain-http"], { env });

    await run(".ci/package-chart", [chart, image], { env });
    const pushed = await helm("push", chart, `oci://${image}/charts`);
    const rendered = await helm("template", "eu", `oci://${image}/charts/meridian`, "--set=insecure=true");

    expect(new Set(rendered.stdout.match(/(?<= image: ).*/g))).toEqual(new Set([`"${image}:${VERSION}"`]));
    // The workflow signs the digest of this line.
    const { body } = await node.client.getManifest("acme/meridian/charts/meridian", VERSION);
    expect(`${pushed.stdout}\n${pushed.stderr}`.split("\n")).toContain(`Digest: ${digestOf(body)}`);
  });

  test.for(["meridian", "ghcr.io/Acme/meridian", "ghcr.io/acme/meridian:1.0.0"])("cannot name %s", async (image) => {
    await expect(run(".ci/package-chart", ["/nonexistent/chart.tgz", image])).rejects.toThrow("must be HOST/PATH");
  });
});
