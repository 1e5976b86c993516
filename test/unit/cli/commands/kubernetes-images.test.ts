import { expect, test } from "vitest";
import { imagesIn } from "../../../../nodes/cli/commands/in-use/kubernetes-images.ts";
import { distinctImages } from "../../../../nodes/cli/commands/in-use/read-report.ts";

const digest = `sha256:${"a".repeat(64)}`;
const template = (image: string) => ({ template: { spec: { containers: [{ name: "main", image }] } } });
const podOf = (image: string, imageID: string) => ({
  spec: { containers: [{ name: "main", image }] },
  status: { containerStatuses: [{ name: "main", image: "whatever the runtime calls it", imageID }] },
});
const found = (...items: readonly object[]) => new Set(distinctImages([...imagesIn({ kind: "List", items })]));

test("every kind of container of a pod counts, each with its own running digest", () => {
  const named = (name: string) => [{ name, image: `r.test/${name}:1` }];
  const ran = (name: string, id: string) => [{ name, imageID: `r.test/${name}@sha256:${id}` }];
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

  expect(found(pod)).toEqual(
    new Set([
      { reference: "r.test/waiting:1" },
      { reference: "r.test/web:1", digest: "sha256:1" },
      { reference: "r.test/init:1", digest: "sha256:2" },
      { reference: "r.test/debug:1", digest: "sha256:3" },
      { reference: "r.test/model:1" },
    ]),
  );
});

test("the templates of workloads count at any depth, and a status does not", () => {
  const items = [
    { kind: "ReplicaSet", spec: { replicas: 0, ...template("old") } },
    { kind: "CronJob", spec: { jobTemplate: { spec: template("nightly") } } },
    { kind: "ControllerRevision", data: { spec: template("revision") } },
    { kind: "Custom", spec: { roles: [template("custom"), null] }, status: template("former") },
  ];

  expect(found(...items)).toEqual(
    new Set(["old", "nightly", "revision", "custom"].map((reference) => ({ reference }))),
  );
});

test.each([
  ["r.test:5000/a/b:1", `r.test:5000/a/b@${digest}`, digest],
  ["r.test/a/b", `docker-pullable://us.r.test/a/b@${digest}`, digest],
  ["nginx:1", `docker.io/library/nginx@${digest}`, digest],
  ["r.test/prod/b:1", `r.test/staging/b@${digest}`, digest],
  ["r.test/a/b:1", digest, undefined],
  ["r.test/a/b@sha256:1", `r.test/a/b@${digest}`, undefined],
])("a pod of %s with the image ID %s runs the digest %s", (reference, imageId, running) => {
  expect(found(podOf(reference, imageId))).toEqual(new Set([{ reference, digest: running }]));
});

test("replicas and their template are one image, and a moved tag is two", () => {
  const [first, second] = [podOf("r.test/a:1", "r.test/a@sha256:1"), podOf("r.test/a:1", "r.test/a@sha256:2")];

  expect(found(first, first, { spec: template("r.test/a:1") }, second)).toEqual(
    new Set(["sha256:1", "sha256:2"].map((running) => ({ reference: "r.test/a:1", digest: running }))),
  );
});
