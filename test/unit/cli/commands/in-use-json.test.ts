import { expect, test } from "vitest";
import { findInText } from "../../../../nodes/cli/commands/in-use/read-report.ts";

const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`;
const digest = digestOf("a");
const template = (image: string) => ({ template: { spec: { containers: [{ name: "main", image }] } } });
const podOf = (image: string, imageID: string) => ({
  spec: { containers: [{ name: "main", image }] },
  status: { containerStatuses: [{ name: "main", image: "whatever the runtime calls it", imageID }] },
});
const read = async (...items: readonly object[]) => await findInText(JSON.stringify({ kind: "List", items }));
const found = async (...items: readonly object[]) => new Set((await read(...items)).images());

test("every kind of container of a pod counts, each with its own running digest", async () => {
  const named = (name: string) => [{ name, image: `r.test/${name}:1` }];
  const ran = (name: string, id: string) => [{ name, imageID: `r.test/${name}@${digestOf(id)}` }];
  const pod = {
    spec: {
      containers: [...named("waiting"), ...named("web")],
      initContainers: named("init"),
      ephemeralContainers: named("debug"),
      volumes: [{ image: { reference: "r.test/model:1" } }, { emptyDir: {} }],
    },
    status: {
      containerStatuses: [...ran("web", "1"), { name: "waiting", imageID: "" }],
      initContainerStatuses: ran("init", "2"),
      ephemeralContainerStatuses: ran("debug", "3"),
    },
  };

  expect(await found(pod)).toEqual(
    new Set([
      { reference: "r.test/waiting:1" },
      { reference: "r.test/web:1", digest: digestOf("1") },
      { reference: "r.test/init:1", digest: digestOf("2") },
      { reference: "r.test/debug:1", digest: digestOf("3") },
      { reference: "r.test/model:1" },
    ]),
  );
});

test("the templates of workloads count at any depth, also in a status", async () => {
  const items = [
    { kind: "ReplicaSet", spec: { replicas: 0, ...template("old") } },
    { kind: "CronJob", spec: { jobTemplate: { spec: template("nightly") } } },
    { kind: "ControllerRevision", data: { spec: template("revision") } },
    { kind: "Custom", spec: { roles: [template("custom"), null] }, status: template("former") },
  ];

  expect(await found(...items)).toEqual(
    new Set(["old", "nightly", "revision", "custom", "former"].map((reference) => ({ reference }))),
  );
});

test.each([
  ["r.test:5000/a/b:1", `r.test:5000/a/b@${digest}`, digest],
  ["r.test/a/b", `docker-pullable://us.r.test/a/b@${digest}`, digest],
  ["nginx:1", `docker.io/library/nginx@${digest}`, digest],
  ["r.test/prod/b:1", `r.test/staging/b@${digest}`, digest],
  ["r.test/a/b:1", digest, undefined],
  [`r.test/a/b@${digestOf("1")}`, `r.test/a/b@${digest}`, undefined],
])("a pod of %s with the image ID %s runs the digest %s", async (reference, imageId, running) => {
  expect(await found(podOf(reference, imageId))).toEqual(new Set([{ reference, digest: running }]));
});

test("replicas and their template are one image, and a moved tag is two", async () => {
  const [first, second] = [
    podOf("r.test/a:1", `r.test/a@${digestOf("1")}`),
    podOf("r.test/a:1", `r.test/a@${digestOf("2")}`),
  ];

  expect(await found(first, first, { spec: template("r.test/a:1") }, second)).toEqual(
    new Set([digestOf("1"), digestOf("2")].map((running) => ({ reference: "r.test/a:1", digest: running }))),
  );
});

test("every image of a custom workload counts, under any key", async () => {
  const templates = [
    { container: { image: "argo:1" } },
    { script: { image: "script:1" }, sidecars: [{ image: "sidecar:1" }] },
    { container: { image: "{{inputs.parameters.image}}" } },
  ];
  const parameters = [
    { name: "image", value: "r.test/parameter:1" },
    { value: "db.test:5432" },
    { value: "https://a.test/b:c" },
  ];
  const findings = await read(
    { kind: "CronWorkflow", spec: { workflowSpec: { templates, arguments: { parameters } } } },
    { kind: "Task", spec: { steps: [{ image: "step:1" }], stepTemplate: { image: "template:1" } } },
    { kind: "TaskRun", spec: { taskRef: {} }, status: { taskSpec: { steps: [{ image: "run:1" }] } } },
    { kind: "Cluster", spec: { imageName: "postgres:17" } },
    { kind: "HelmRelease", spec: { values: { image: { registry: "r.test", repository: "chart", tag: "1.10" } } } },
    { kind: "Pod", spec: { containers: [{ image: "pod:1", env: [{ value: "r.test/variable:1" }] }] } },
  );

  expect(
    findings
      .images()
      .map(({ reference }) => reference)
      .toSorted(),
  ).toEqual([
    "argo:1",
    "pod:1",
    "postgres:17",
    "r.test/chart:1.10",
    "r.test/parameter:1",
    "run:1",
    "script:1",
    "sidecar:1",
    "step:1",
    "template:1",
  ]);
  expect(findings.warnings()).toEqual(['not the name of an image: "{{inputs.parameters.image}}"']);
});

test.each([
  [{ services: { web: { image: "web:1" }, metadata: { image: "metadata:1" } } }, ["metadata:1", "web:1"]],
  [{ kind: "Job", metadata: { annotations: { last: "r.test/former:1" } }, spec: template("job:1") }, ["job:1"]],
  [
    { kind: "TaskRun", spec: { params: [{ value: "r.test/out:1" }] }, status: { steps: [{ image: "step:1" }] } },
    ["r.test/out:1", "step:1"],
  ],
  [{ spec: { containers: [{ image: "main:1", sidecar: { image: "inner:1" } }] } }, ["inner:1", "main:1"]],
])("one image does not hide another in %j", async (item, references) => {
  expect(await found(item)).toEqual(new Set(references.map((reference) => ({ reference }))));
});

test("the digest that a task of ECS or a revision of Knative runs counts", async () => {
  const task = { containers: [{ image: "r.test/a:prod", imageDigest: digest }] };
  const revision = {
    kind: "Revision",
    spec: {},
    status: { containerStatuses: [{ imageDigest: `r.test/b@${digest}` }] },
  };

  expect(await found(task, revision)).toEqual(
    new Set([{ reference: "r.test/a:prod", digest }, { reference: `r.test/b@${digest}` }]),
  );
});

test("the kinds without any image are named, and nodes give their platforms instead", async () => {
  const nodeOf = (architecture: string) => ({
    kind: "Node",
    spec: {},
    status: { nodeInfo: { operatingSystem: "linux", architecture }, images: [{ names: ["r.test/cached:1"] }] },
  });
  const findings = await read(
    ...["amd64", "arm64", "amd64"].map(nodeOf),
    { kind: "Task", spec: { steps: [{ image: "step:1" }] } },
    { kind: "Task", spec: { steps: [{ ref: { name: "action" } }] } },
    { kind: "PipelineRun", spec: { pipelineRef: { name: "build" } } },
  );

  expect([findings.images(), [...findings.platforms], findings.warnings()]).toEqual([
    [{ reference: "step:1" }],
    ["linux/amd64", "linux/arm64"],
    ["no image was found in these kinds: PipelineRun"],
  ]);
});
