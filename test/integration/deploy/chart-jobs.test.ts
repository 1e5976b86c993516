/** What the chart renders for its Jobs. `make kubernetes` runs them. */
import { spawnSync } from "node:child_process";
import { Type } from "typebox";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";

import { ConfigMap, objectsIn, renderChart, SECURE_VALUES } from "../../support/deploy/chart.ts";
import { needs } from "../../support/runner/requirements.ts";

const BASE = { clusterSecret: "cluster", trustedProxies: ["10.0.0.0/8"] };
const policy = { replication: [{ match: "**", regions: { "*": "eager" } }], quotas: [{ match: "a", size: 1e10 }] };
const access = { grants: [{ to: "anonymous", allow: ["pull"], match: "public/**" }] };
const backup = { schedule: "0 3 * * *" };
const POD = "spec.template.spec";

const render = async (values: object) => await renderChart("eu", { ...BASE, ...values });
const ofKind = (rendered: string, kind: string) =>
  objectsIn(rendered, Type.Object({ kind: Type.Literal(kind), metadata: Type.Object({ name: Type.String() }) }));
const jobNames = async (values: object) => ofKind(await render(values), "Job").map(({ metadata }) => metadata.name);

describe("the chart's Jobs", needs("helm"), () => {
  test("get the files as they were written, and prune only on request", async () => {
    const rendered = await render({ policy, access });
    const files = objectsIn(rendered, ConfigMap).flatMap(
      ({ data }) => data["policy.yaml"] ?? data["access.yaml"] ?? [],
    );
    const pruning = await render({ access, jobs: { pruneAccess: true } });

    expect(files.map((text): unknown => parse(text))).toEqual([policy, { name: "helm-chart", ...access }]);
    expect(rendered).not.toContain("--prune");
    expect(ofKind(pruning, "Job")).toHaveProperty(`0.${POD}.containers.0.args.4`, "--prune");
  });

  test.each([
    [{ replacesAccess: "old name" }, "--replaces=old name"],
    [{ newAccess: true }, "--new"],
  ])("pass %j on to the access file's Job only", async (jobs, option) => {
    const rendered = ofKind(await render({ policy, access, jobs }), "Job");

    expect(rendered).toHaveProperty(`0.${POD}.containers.0.args.length`, 4);
    expect(rendered).toHaveProperty(`1.${POD}.containers.0.args.4`, option);
  });

  test("set each secret from one key of a Secret, and again when that is another key", async () => {
    const secrets = { "chat-url": { name: "chat", key: "url" }, "sso-client": { name: "sso", key: "first" } };
    const rotated = { ...secrets, "sso-client": { name: "sso", key: "second" } };

    const [, job] = ofKind(await render({ secrets }), "Job");
    const [before, after] = [await jobNames({ secrets }), await jobNames({ secrets: rotated })];

    const args = ["secret", "set", "sso-client", "--file", "/etc/meridian/apply/value"];
    expect(job).toHaveProperty(`${POD}.containers.0.args`, args);
    expect(job).toHaveProperty(`${POD}.volumes.1.secret`, {
      secretName: "sso",
      items: [{ key: "first", path: "value" }],
    });
    expect(after.map((name) => before.includes(name))).toEqual([true, false]);
    await expect(render({ secrets: { "sso-client": { name: "sso" } } })).rejects.toThrow("key");
  });

  test("keep the name that the access file has", async () => {
    const named = { name: "platform", ...access };

    const files = objectsIn(await render({ access: named }), ConfigMap).flatMap(
      ({ data }) => data["access.yaml"] ?? [],
    );

    expect(files.map((text): unknown => parse(text))).toEqual([named]);
  });

  test.each([{}, { policy: {}, access: {} }, { policy: { replication: null }, jobs: { pruneAccess: true } }])(
    "are not rendered for %j, which would erase all rules",
    async (values) => {
      expect(await jobNames(values)).toEqual([]);
    },
  );

  test("get a new name with their file or their pod, and with nothing else", async () => {
    const changes = [{}, { replicas: 3 }, { policy: { replication: [] } }, { image: { tag: "next" } }];

    const names = await Promise.all(changes.map(async (change) => (await jobNames({ policy, ...change })).join()));

    expect(names[0]).toMatch(/^eu-meridian-policy-[0-9a-f]{8}$/);
    expect(names.map((name) => names.indexOf(name))).toEqual([0, 0, 2, 3]);
  });

  test("have names that Kubernetes and the alert accept, also in a release with a long name", async () => {
    const rendered = await renderChart("a".repeat(53), { ...BASE, policy, backup });

    expect(ofKind(rendered, "CronJob")[0]?.metadata.name).toMatch(/^(?=.{1,52}$).*meridian.*-backup$/);
    expect(ofKind(rendered, "Job").map(({ metadata }) => metadata.name.length <= 63)).toEqual([true, true]);
  });

  test.each([
    [{}, "cluster", "cluster"],
    [{ auth: { adminPasswordSecret: "admin" } }, "admin", "cluster"],
    [{ ...SECURE_VALUES, clusterSecret: "", tls: { secret: "" } }, "admin", "admin"],
  ])(
    "with %j get only the password of %s and the token of %s, which the nodes read too",
    async (values, first, second) => {
      const rendered = await render({ policy, ...values });
      const [job] = ofKind(rendered, "Job");
      const [nodes] = ofKind(rendered, "StatefulSet");

      expect(job).toHaveProperty(`${POD}.containers.0.env`, [
        { name: "MERIDIAN_SERVER", value: "http://eu-meridian.default.svc:5000" },
        { name: "MERIDIAN_USERNAME", value: "admin" },
        { name: "MERIDIAN_JOBS_TOKEN_FILE", value: "/etc/meridian/login/jobs-token" },
        { name: "MERIDIAN_PASSWORD_FILE", value: "/etc/meridian/login/password" },
      ]);
      expect(job).toHaveProperty(`${POD}.volumes.2.projected.sources`, [
        { secret: { name: first, items: [{ key: "password", path: "password" }] } },
        { secret: { name: second, optional: true, items: [{ key: "jobs-token", path: "jobs-token" }] } },
      ]);
      expect(job).toHaveProperty(["spec", "template", "metadata", "labels", "app.kubernetes.io/name"], "meridian-job");
      expect(nodes).toHaveProperty(
        `${POD}.containers.0.env`,
        expect.arrayContaining([
          { name: "MERIDIAN_AUTH_JOBS_TOKEN_FILE", value: `/etc/meridian/${second}/jobs-token` },
        ]),
      );
    },
  );

  test("get only the login of jobs.credentialsSecret if that is set, and use the region's URL with TLS", async () => {
    const values = { tls: { secret: "tls" }, externalUrl: "https://eu.example.com" };

    const [job] = ofKind(await render({ policy, ...values, jobs: { credentialsSecret: "jobs" } }), "Job");

    expect(job).toHaveProperty(`${POD}.containers.0.env`, [
      { name: "MERIDIAN_SERVER", value: "https://eu.example.com" },
      { name: "LOGIN_NAME", valueFrom: { secretKeyRef: { name: "jobs", key: "username" } } },
      { name: "MERIDIAN_USERNAME", value: "$(LOGIN_NAME)" },
      { name: "MERIDIAN_PASSWORD_FILE", value: "/etc/meridian/login/password" },
    ]);
    expect(job).toHaveProperty(`${POD}.volumes.2.projected.sources`, [
      { secret: { name: "jobs", items: [{ key: "password", path: "password" }] } },
    ]);
  });

  test("back up every image to a claim that Helm, Argo CD and Flux keep, or to one of the user's", async () => {
    const rendered = await render({ backup: { ...backup, keep: 3 } });
    const own = await render({ backup: { ...backup, existingClaim: "nfs" } });
    const annotations = {
      "helm.sh/resource-policy": "keep",
      "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
      "kustomize.toolkit.fluxcd.io/prune": "disabled",
    };

    expect(ofKind(rendered, "CronJob")).toHaveProperty(
      `0.spec.jobTemplate.${POD}.containers.0.args`,
      "backup /backups/eu-0 --all --keep 3 --node eu-0".split(" "),
    );
    expect(rendered).not.toContain("--allow-excluded");
    expect(await render({ backup: { ...backup, allowExcluded: true } })).toContain("--allow-excluded");
    expect(ofKind(rendered, "PersistentVolumeClaim")).toMatchObject([{ metadata: { annotations } }]);
    expect([...ofKind(own, "PersistentVolumeClaim"), ...ofKind(own, "Job")]).toEqual([]);
    expect(own).toContain("claimName: nfs");
  });

  test("restore a snapshot with the nodes' bucket, while nothing else runs", async () => {
    const s3 = { bucket: "images", credentialsSecret: "s3" };
    const rendered = await render({ policy, s3, backup: { ...backup, restore: "20261201T020000000Z" } });
    const args =
      "restore /backups/eu-0 --total-loss --config /etc/meridian/nodes/eu-meridian-0.yaml --snapshot 20261201T020000000Z";
    const containers = [{ args: args.split(" "), envFrom: [{ secretRef: { name: "s3" } }] }];

    expect(ofKind(rendered, "Job")).toMatchObject([
      { spec: { template: { spec: { serviceAccountName: "eu-meridian", containers } } } },
    ]);
    expect(ofKind(rendered, "CronJob")).toEqual([]);
    expect(ofKind(rendered, "StatefulSet")).toHaveProperty("0.spec.replicas", 0);
  });

  test("restore a snapshot with the key of the nodes' account in Azure", async () => {
    const azure = { account: "images", container: "layers", accountKeySecret: "key" };
    const mount = { name: "azure", mountPath: "/etc/meridian/azure", readOnly: true };
    const containers = [{ volumeMounts: expect.arrayContaining([mount]) }];
    const volumes = expect.arrayContaining([{ name: "azure", secret: { secretName: "key" } }]);

    const rendered = await render({ azure, backup: { restore: "latest" } });

    expect(ofKind(rendered, "Job")).toMatchObject([{ spec: { template: { spec: { containers, volumes } } } }]);
  });

  test("count a restore that exits with 6 as done, and no other failure", async () => {
    const containers = Type.Array(Type.Object({ command: Type.Array(Type.String()) }));
    const spec = Type.Object({ template: Type.Object({ spec: Type.Object({ containers }) }) });
    const rendered = await render({ backup: { restore: "latest" } });
    const [job] = objectsIn(rendered, Type.Object({ kind: Type.Literal("Job"), spec }));
    const words = job?.spec.template.spec.containers[0]?.command.slice(1, -1) ?? [];

    const codes = [0, 6, 1, 5].map(
      (code) => spawnSync(process.execPath, [...words, "-e", `process.exit(${code})`]).status,
    );

    expect(codes).toEqual([0, 0, 1, 5]);
  });

  test.each([
    ["access needs accounts", { insecure: true, access }],
    [
      "set jobs.credentialsSecret",
      { ...SECURE_VALUES, auth: { htpasswdSecret: "users" }, externalUrl: "https://a", policy },
    ],
    ["set externalUrl or jobs.server", { ...SECURE_VALUES, backup }],
    ["needs replicas of 1 or more", { ...BASE, replicas: 0, backup: { restore: "latest" } }],
    ["backup/keep", { ...BASE, backup: { ...backup, keep: 0 } }],
  ])("refuse wrong values: %s", async (message, values) => {
    await expect(renderChart("eu", values)).rejects.toThrow(message);
  });
});
