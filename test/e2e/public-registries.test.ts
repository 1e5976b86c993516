/** One containerd pulls through one node from mocks of all the public registries at once. Each test judges one pull. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { applyPolicy } from "../support/fixtures/lazy-policy.ts";
import { index } from "../support/fixtures/oci-fixtures.ts";
import { needs } from "../support/runner/requirements.ts";
import { startConfiguredNode } from "../support/servers/configured-node.ts";
import { VENDOR_AUTH } from "../support/servers/vendor-registry.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { runOffline } from "../support/upstreams/offline-machine.ts";
import { PUBLIC_REGISTRIES, startPublicRegistry } from "../support/upstreams/public-registries.ts";
import { ARCHITECTURE, imageFor } from "../support/upstreams/unpackable-image.ts";

const REPOSITORY = "team/app";
const LAYER_SIZES = [100, 300_000];
const ROWS = PUBLIC_REGISTRIES.flatMap((registry) => [
  { ...registry, roundTripMs: 0, prefix: `near.${registry.label}.test` },
  { ...registry, roundTripMs: 250, prefix: `far.${registry.label}.test` },
]);

const cleanup = new AsyncDisposableStack();
let upstreams: readonly Awaited<ReturnType<typeof startUpstream>>[];
let output: readonly string[];

/** It has an image for two platforms. `needed` is what a pull on this machine reads, the index first. */
async function startUpstream(row: (typeof ROWS)[number]) {
  const { url, store, sent } = cleanup.use(await startPublicRegistry(row, row.roundTripMs));
  const own = imageFor(row.prefix, ARCHITECTURE, LAYER_SIZES);
  const other = imageFor(row.prefix, "mips64le", LAYER_SIZES);
  const list = index([own.entry, other.entry]);
  for (const { manifest, blobs } of [own, other]) store(REPOSITORY, manifest.digest, manifest, blobs);
  store(REPOSITORY, "v1", list);
  return { ...row, url, sent, needed: [list, own.manifest, ...own.blobs].map(({ digest }) => digest) };
}

/** Prints `PREFIX DIGEST`, or the prefix and containerd's error. */
function pullOf(prefix: string): string {
  const name = `${prefix}/${REPOSITORY}:v1`;
  return `if ctr images pull --snapshotter=native --hosts-dir=hosts ${name} >/dev/null 2>${prefix}.log
    then echo ${prefix} $(ctr images list name==${name} | grep -o 'sha256:[0-9a-f]*')
    else echo ${prefix} $(tail -n 1 ${prefix}.log)
    fi &`;
}

async function pullAll(): Promise<void> {
  upstreams = await Promise.all(ROWS.map(startUpstream));
  const { path, remove } = await temporaryFolder();
  cleanup.defer(remove);
  const upstreamAuthFile = join(path, "auth.json");
  const logins = upstreams.flatMap(({ url, profile }) =>
    profile.isPublic === true ? [] : [[url, { auth: VENDOR_AUTH }]],
  );
  await writeFile(upstreamAuthFile, JSON.stringify({ auths: Object.fromEntries(logins) }));
  const { registry } = cleanup.use(await startConfiguredNode({ data: join(path, "data"), upstreamAuthFile }));
  await applyPolicy(registry, JSON.stringify({ upstreams: upstreams.map(({ prefix, url }) => ({ prefix, url })) }));
  const mirror = `server = "http://${registry}"\n[host."http://${registry}"]\ncapabilities = ["pull", "resolve"]\n`;
  const hosts = ROWS.map(({ prefix }) => [`hosts/${prefix}/hosts.toml`, mirror] as const);
  const script = ["start_containerd", "(", ...ROWS.map(({ prefix }) => pullOf(prefix)), "wait", ")"].join("\n");
  output = (await runOffline([Number(registry.split(":")[1])], Object.fromEntries(hosts), script)).split("\n");
}

describe("containerd pulls by the original name", needs("mounts", "containerd"), () => {
  beforeAll(pullAll);
  afterAll(async () => await cleanup.disposeAsync());

  test.for(ROWS)("from $vendor, $roundTripMs ms away, which sends each part once", ({ prefix }) => {
    const { needed = [], sent = [] } = upstreams.find((upstream) => upstream.prefix === prefix) ?? {};

    expect(output.filter((line) => line.startsWith(`${prefix} `))).toEqual([`${prefix} ${needed[0]}`]);
    expect(sent.filter((digest) => needed.includes(digest)).toSorted()).toEqual(needed.toSorted());
  });
});
