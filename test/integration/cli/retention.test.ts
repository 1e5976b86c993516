/** Last pulls and warnings about rules, as users see them. */
import { expect, test } from "vitest";
import { type } from "../../support/clients/cli-session.ts";
import { meridian, startWorkspace } from "../../support/clients/cli-workspace.ts";

const { node, host, pathOf } = await startWorkspace();

test("tag lists show pulls, also those from the cache, but not looks at an image", async () => {
  const tags = ["cached", "head", "looked", "pulled"];
  for (const tag of tags) await meridian(`push sample:${tag} ${host}/app:${tag}`);
  for (const name of ["inspect", "digest", "history"]) await meridian(`${name} ${host}/app:looked`);
  await meridian(`inspect ${host}/app:cached`);
  await node.client.get("/api/v1/image?image=app:looked");
  await node.client.get("/v2/app/manifests/looked", { "user-agent": "trivy/0.60.0" });
  await node.client.getManifest("app", "cached");
  await node.client.head("/v2/app/manifests/head");
  await meridian(`pull ${host}/app:pulled oci:${pathOf("pulled")}`);

  const time: unknown = expect.stringMatching(/^\d{4}-.*Z$/);
  expect(JSON.parse(await meridian(`tags ${host}/app --format json`))).toEqual({
    repository: `${host}/app`,
    tags,
    lastPulled: { cached: time, head: time, pulled: time },
  });
  expect(await meridian(`tags --long ${host}/app`)).toMatch(/LAST PULL\n.*Z\n.*Z\nlooked .* none known\n/);
  const { body } = await node.client.get("/api/v1/repositories/app/images?text=head");
  expect(JSON.parse(body.toString())).toMatchObject({ images: [{ lastPulled: time }] });
});

test.each(["policy plan", "retention plan"])(
  "%s says when a rule takes a tag from an image that stays",
  async (line) => {
    const repo = line.replace(" ", "-");
    await meridian(`push sample:old ${host}/${repo}:old`);
    for (const tag of ["latest", "1.4", "sha-5cc7"]) await meridian(`push sample:new ${host}/${repo}:${tag}`);
    const planOf = async (keep: string): Promise<string> =>
      (await type([...line.split(" "), "-", "--server", host], { input: `retention: [{match: ${repo}, ${keep}}]` }))
        .out;

    expect((await planOf("keepLast: 2")).match(/^!.*/gm)).toEqual([
      `! retention rule 1 (${repo}) takes 1 tag from images that stay, such as ${repo}:latest, which is also sha-5cc7; keepLast counts tags, and keepImages keeps an image with all its tags`,
    ]);
    expect(await planOf("keepLast: 2")).toMatch(/:latest .* 1 +sha-5cc7\n.*:old .* 1 +-\n/);
    expect(await planOf("keepImages: 1")).toMatch(/deletes tags: 1,[^!]*$/);
  },
);

test.each(["policy plan", "retention plan", "policy apply", "policy apply -q"])(
  "%s warns once of a shadowed rule",
  async (line) => {
    const input = 'retention: [{match: "ci/**", keepLast: 1}, {match: ci/app, keepTags: "v*"}]';

    const { out, err } = await type([...line.split(" "), "-", "--server", host], { input });

    expect(`${out}${err}`.match(/^! warning.*/gm)).toEqual([
      "! warning: retention rule 2 (ci/app) never applies: all that it matches meets rule 1 first",
    ]);
  },
);
