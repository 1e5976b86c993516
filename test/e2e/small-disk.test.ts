/** Real nodes, one of them on a tmpfs, which takes about 1 GiB of memory. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { PrivateMachine } from "../support/deploy/private-machine.ts";
import { eventually } from "../support/eventually.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";

const [EU, US] = ["127.0.0.1:5001", "127.0.0.1:5002"];
const FIGURES = "disk full: needs (at least|more than) [\\d.]+[MG]iB, has room for [\\d.]+[MG]iB";

/** Returns a script that uploads zeros with their length in one request, and prints the response. */
function postZeros(mebibytes: number): string {
  return `truncate -s ${mebibytes}M zeros
    curl -sSi -X POST -T - -H "Content-Length: $(wc -c < zeros)" -H Transfer-Encoding: -H Expect: \\
      "${US}/v2/model/blobs/uploads/?digest=sha256:$(sha256sum < zeros | cut -c-64)" < zeros`;
}

test("lazy copies make room for a push, and clients show the figures of one that cannot fit", {
  ...needs("linux", "root", "mounts", "crane", "curl"),
  timeout: 400_000,
}, async () => {
  await using cleanup = new AsyncDisposableStack();
  const { path, remove } = await temporaryFolder();
  cleanup.defer(remove);
  const machine = cleanup.use(await PrivateMachine.start(path));
  const succeeds = async (script: string): Promise<void> =>
    await eventually(async () => (await machine.shell(`{ ${script}; } >&2 && echo ok || true`)) === "ok\n", 120_000);
  const storedMebibytes = async (): Promise<number> => Number(await machine.shell("du -sm us/data/blobs | cut -f1"));
  // With the reserve of 64 MiB and a lazy copy of 100 MiB, more than 1 GiB stays free, so nothing is evicted yet.
  await machine.shell("mkdir eu us; mount -t tmpfs -o size=1230M none us");
  for (const [index, region] of ["eu", "us"].entries()) {
    const [registry, peer, ops] = [5001, 7001, 9001].map((port) => `127.0.0.1:${port + index}`);
    const config = { node: `${region}-1`, region, data: join(path, region, "data"), listen: { registry, peer, ops } };
    const seeds = region === "eu" ? [] : ["127.0.0.1:7001"];
    await writeFile(join(path, `${region}.yaml`), JSON.stringify({ ...config, join: seeds }));
    machine.daemon(region, `meridian serve --config ${region}.yaml`);
  }
  await succeeds("curl -sf 127.0.0.1:9001/healthz/region && curl -sf 127.0.0.1:9002/healthz/region");
  await machine.shell(`curl -sSf -X PUT -H 'Content-Type: application/json' ${EU}/api/v1/policies \\
      -d '{"text": "replication: [{ match: \\"**\\", minRegions: 1 }]"}'
    for name in cached other; do head -c 100M /dev/urandom > $name; tar -cf $name.tar $name; done
    crane append -f cached.tar -t ${EU}/app:cached`);
  await succeeds(`crane pull ${US}/app:cached cached.tar`);
  await eventually(async () => (await storedMebibytes()) >= 100);

  expect(await machine.shell(postZeros(1_000))).toMatch(new RegExp(`^HTTP/1.1 503 ${FIGURES}\r\n`));
  expect(await storedMebibytes()).toBeGreaterThanOrEqual(100);
  expect(await machine.shell(postZeros(880))).toMatch(/^HTTP\/1.1 201 Created/);
  expect(await storedMebibytes()).toBeLessThan(890);

  expect(await machine.shell(`crane append -f other.tar -t ${US}/app:other 2>&1 || true`)).toMatch(new RegExp(FIGURES));
  await machine.shell(`crane validate --remote ${US}/app:cached`);
});
