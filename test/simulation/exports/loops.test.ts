/** Registries that copy to each other come to rest. */
import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { SimTimers } from "../../../cluster-sim/ports/sim-timers.ts";
import type { ExportTargets } from "../../../nodes/ports/export-targets.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { built, push, pushRequest, statusAt } from "../../support/simulated/exporting.ts";
import { type Member, SimCluster } from "../../support/simulated/sim-cluster.ts";

const [ONE, TWO] = [built("1"), built("2")];
const ONE_WAY_MS = 50;

/** Makes a node the target of exports, and notes the manifests that it is sent. */
function pushingTo(member: Member, timers: SimTimers, puts: string[]): ExportTargets {
  const afar = async <Answer>(signal: AbortSignal, call: () => Promise<Answer>): Promise<Answer> => {
    await timers.sleep(ONE_WAY_MS, signal);
    const answer = await call();
    await timers.sleep(ONE_WAY_MS, signal);
    return answer;
  };
  const unused = async (): Promise<never> => await Promise.reject(new Error("these images have no attachments"));
  return {
    resolve: async ({ remote }, { reference }, signal) =>
      await afar(signal, async () => {
        const reader = member.node.operations.manifestTags;
        const found =
          reference.kind === "tag" ? reader.tag(remote, reference.tag) : reader.manifest(remote, reference.digest);
        return (await found)?.digest;
      }),
    putBlob: async ({ remote: repo }, { digest, open }, signal) =>
      await afar(signal, async () => {
        await member.node.operations.pushBlob({ repo, digest, body: Readable.from(open()), actor: "test" }, signal);
      }),
    putManifest: async ({ remote }, reference, { bytes, digest }, signal) =>
      await afar(signal, async () => {
        puts.push(remote);
        const request = pushRequest(remote, reference.kind === "tag" ? reference.tag : digest, bytes);
        await member.node.operations.pushManifest.run(request, signal);
        return "stored" as const;
      }),
    manifest: unused,
    listAsReferrer: unused,
  };
}

/** Starts clusters of one node, each of which will export to the next. */
async function ringOf(names: readonly string[]) {
  const cluster = SimCluster.unstarted(names);
  const puts: string[] = [];
  for (const [at, member] of cluster.members.entries()) {
    const next = cluster.at(names[(at + 1) % names.length] ?? "");
    const exportTargets = pushingTo(next, new SimTimers(cluster.world), puts);
    await member.start({ config: { join: [], cluster: member.region }, exportTargets });
  }
  const exportTo = async (to: string, keys = {}): Promise<void> => {
    const text = JSON.stringify({ exports: [{ match: "**", to, ...keys }] });
    const applied = cluster.members.map(
      async ({ node }) => await node.operations.applyPolicy.run({ text, actor: "test" }),
    );
    await cluster.world.run(Promise.all(applied));
  };
  return { cluster, puts, exportTo };
}

async function latestAt(member: Member): Promise<string | undefined> {
  const [repo, tag] = [parseRepositoryName("app"), parseTag("latest")];
  return (await member.run(async ({ manifestTags }) => await manifestTags.tag(repo, tag)))?.digest;
}

test("two clusters that have each pushed a tag keep their own and report it, until one takes the other's", async () => {
  const { cluster, puts, exportTo } = await ringOf(["eu-1", "us-1"]);
  await push(cluster.at("eu-1"), "app:latest", ONE);
  await push(cluster.at("us-1"), "app:latest", TWO);
  await exportTo("https://next.test");
  await cluster.world.runFor(60_000);
  const conflict = { state: "failing", problems: [{ kind: "conflict" }] };
  expect(puts).toEqual([]);
  expect(await Array.fromAsync(cluster.members, statusAt)).toMatchObject([conflict, conflict]);

  await push(cluster.at("eu-1"), "app:latest", TWO);
  await cluster.world.runFor(120_000);
  expect(await Array.fromAsync(cluster.members, statusAt)).toMatchObject([{ state: "current" }, { state: "current" }]);

  await push(cluster.at("us-1"), "app:latest", built("3"));
  await cluster.world.runFor(30_000);
  expect(await latestAt(cluster.at("eu-1"))).toBe(built("3")[0].digest);
});

test.for([2, 3])(
  "%i clusters that overwrite one tag with different digests in a circle agree on one",
  async (count) => {
    const { cluster, puts, exportTo } = await ringOf(["eu-1", "us-1", "ap-1"].slice(0, count));
    for (const member of cluster.members) await push(member, "app:latest", built(member.name));
    await exportTo("https://next.test", { overwrite: true });
    await cluster.world.runFor(120_000);
    puts.length = 0;
    await cluster.world.runFor(120_000);

    expect(puts).toEqual([]);
    expect(new Set(await Array.fromAsync(cluster.members, latestAt)).size).toBe(1);
  },
);

test("an image that comes back does not undo the push that has followed it", async () => {
  const { cluster, exportTo } = await ringOf(["eu-1", "us-1"]);
  await exportTo("https://next.test");
  await push(cluster.at("eu-1"), "app:latest", ONE);
  while ((await latestAt(cluster.at("us-1"))) === undefined) await cluster.world.runFor(10);
  await push(cluster.at("eu-1"), "app:latest", TWO);
  await cluster.world.runFor(60_000);

  expect(await Array.fromAsync(cluster.members, latestAt)).toEqual([TWO[0].digest, TWO[0].digest]);
});

test("names do not grow for ever between clusters that export to each other below a path", async () => {
  const { cluster, puts, exportTo } = await ringOf(["eu-1", "us-1"]);
  await exportTo("https://next.test/mirror");
  await push(cluster.at("eu-1"), "app:latest", ONE);
  await cluster.world.runFor(60_000);

  expect(puts).toEqual(["mirror/app", "mirror/mirror/app"]);
});
