/** cosign signs without a key at a private Sigstore, and containerd pulls through a gate that names the workflow. */
import { expect, test } from "vitest";
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { untilCaughtUp } from "../../cluster-sim/lab/mesh.ts";
import { type } from "../support/clients/cli-session.ts";
import { RegistryClient } from "../support/clients/registry-client.ts";
import { needs } from "../support/runner/requirements.ts";
import { startKeylessCosign } from "../support/security/keyless-cosign.ts";
import { FORMATS, MockSigstore, RELEASE } from "../support/security/mock-sigstore.ts";
import { runOffline } from "../support/upstreams/offline-machine.ts";
import { ARCHITECTURE, imageFor } from "../support/upstreams/unpackable-image.ts";

const FORK = { ...RELEASE, identity: RELEASE.identity.replace("acme", "mallory") };

test(
  "in a region that is cut off, containerd pulls what the workflow has signed, and not the same image signed by another",
  needs("mounts", "containerd", "cosign"),
  async () => {
    await using cleanup = new AsyncDisposableStack();
    const sigstore = await MockSigstore.create();
    const lab = await startLab({ regions: ["eu", "ap"], latencies: "none" });
    cleanup.defer(async () => await lab.stop());
    await untilCaughtUp(lab.nodes, 60_000);
    const [eu, ap] = [lab.node("eu").registry, lab.node("ap").registry];
    const meridian = async (server: string, line: string, input = "") =>
      await type(line.split(" "), {
        environment: { MERIDIAN_SERVER: server, DOCKER_CONFIG: lab.dataDirectory },
        input,
      });
    const policy = `
replication: [{ match: "prod/**", regions: { "*": eager }, writeConcern: { regions: 2 } }]
security:
  - match: "prod/**"
    signedBy:
      - issuer: ${RELEASE.issuer}
        identity: https://git.example.com/acme/**
        repository: https://git.example.com/acme/*
trustedRoot: ${JSON.stringify(sigstore.trustedRoot)}
`;
    expect(await meridian(eu, "policy apply - --yes", policy)).toMatchObject({ exitCode: 0 });

    const { manifest, blobs } = imageFor("app", ARCHITECTURE, [100]);
    const client = new RegistryClient("127.0.0.1", Number(eu.split(":")[1]));
    cleanup.defer(() => client.close());
    {
      await using cosign = await startKeylessCosign(sigstore);
      for (const format of FORMATS) {
        for (const [name, signer] of Object.entries({ release: RELEASE, fork: FORK })) {
          const image = `${eu}/prod/${name}-${format}@${manifest.digest}`;
          await client.pushManifest(`prod/${name}-${format}`, "v1", manifest, blobs);
          await cosign.sign(image, format, signer);
          expect(await cosign.verify(image, format, RELEASE)).toMatch(
            signer === RELEASE ? /^verified$/ : /(?:got|got subjects) ["[]\S*mallory/,
          );
        }
      }
    }
    await lab.cut("eu", "ap");

    // The refused ones come first, because containerd does not ask for layers that it has.
    const names = ["fork-bundle", "fork-tag", "release-bundle", "release-tag"];
    const pulls = names.map(
      (name) => `
        if ctr -n ${name} images pull --snapshotter=native --plain-http ${ap}/prod/${name}:v1 >out 2>&1
        then echo ${name} pulled; else echo ${name} $(grep -o '403 Forbidden' out | head -n 1); fi`,
    );
    const output = await runOffline([Number(ap.split(":")[1])], {}, ["start_containerd", ...pulls].join("\n"));

    expect(output.trim().split("\n")).toEqual([
      "fork-bundle 403 Forbidden",
      "fork-tag 403 Forbidden",
      "release-bundle pulled",
      "release-tag pulled",
    ]);
    for (const format of FORMATS) {
      const gateOf = async (name: string): Promise<unknown> =>
        JSON.parse((await meridian(ap, `scan ${ap}/prod/${name}-${format}:v1 --format json`)).out);
      expect(await gateOf("release")).toMatchObject({ gate: { blocked: false } });
      expect(await gateOf("fork")).toMatchObject({
        gate: {
          blocked: true,
          reason: expect.stringContaining(`another identity (${FORK.identity} at ${FORK.issuer})`),
        },
      });
    }
  },
);
