import { expect, test } from "vitest";
import { digestAfter, meridian } from "../../../support/clients/cli-workspace.ts";
import { eventually } from "../../../support/eventually.ts";
import { startTestCluster } from "../../../support/test-node.ts";

test("conflicts lists both moves of a tag and an overruled delete, until the tags are written again", {
  timeout: 60_000,
}, async () => {
  await using cluster = await startTestCluster("conflicts");
  const [eu, us] = [`127.0.0.1:${cluster.eu.port}`, `127.0.0.1:${cluster.us.port}`];
  const release = await digestAfter(`push sample:c ${us}/app:ci`);
  await meridian(`wait ${eu}/app:ci --level resident`);
  await Promise.all([cluster.us.stop(), cluster.ap.stop()]);
  const lost = (await digestAfter(`push sample:a ${eu}/app:1`)).slice(0, 19);
  await meridian(`tag ${eu}/app:ci v1`);
  await cluster.eu.stop();
  await cluster.us.restart();
  const won = (await digestAfter(`push sample:b ${us}/app:1`)).slice(0, 19);
  await meridian(`rm ${us}/app@${release}`);
  await cluster.eu.restart();
  const conflicts = async (): Promise<string> => await meridian(`conflicts --server ${eu}`);
  await eventually(async () => /lost.*overruled/s.test(await conflicts()));

  expect(await conflicts()).toMatch(new RegExp(`^IMAGE .*\napp:1 +won +${won} +us .*\napp:1 +lost +${lost} +eu `));
  expect(await conflicts()).toMatch(new RegExp(`\napp:v1 +delete-overruled +${release.slice(0, 19)} +us `));
  await meridian(`tag ${eu}/app:v1 v1`);
  await meridian(`tag ${eu}/app@${lost} 1`);
  expect(await conflicts()).toBe("");
});
