/** Checks the order in which a node syncs its files, and that leaving out any line that ensures it is noticed. */
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { encodeBatch, HEADER_BYTES } from "../../nodes/storage/kv/journal-record.ts";
import { BLOB_INLINE_BYTES_MAX } from "../../shared/limits.ts";
import { digestOf, hexOf } from "../../shared/oci/digest.ts";
import { PLANTED_BUGS, SHORT_JOURNAL } from "../support/bugs/torture-bugs.ts";
import { eventually } from "../support/eventually.ts";
import { noise } from "../support/fixtures/oci-fixtures.ts";
import { sample } from "../support/runner/effort.ts";
import { needs } from "../support/runner/requirements.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { CanonicalPush } from "../support/torture/harness/canonical-push.ts";
import { Oracle } from "../support/torture/harness/oracle.ts";
import { meridian } from "../support/torture/harness/store-process.ts";
import { recordingTo } from "../support/torture/harness/tracing.ts";
import { orderFaults } from "../support/torture/scenarios/sync-order.ts";

const LEFT = noise(BLOB_INLINE_BYTES_MAX + 1, "left");
const ADOPTED = "checked blobs missing from the metadata";
const ENDED = /\+\+\+ killed by SIGKILL \+\+\+\n$/;

/** Matches once a checkpoint has got its name and a segment that it replaces is deleted. */
const SHORTENED =
  /rename\(.*checkpoint[^]*unlink\("[^"]*data\/journal\/segment-\d+"(?:| <unfinished[^]*unlink resumed>)\) += 0/;
const WAIT_MS = 60_000;

/** Leaves a blob as a process does that dies right after renaming it into place. */
async function leaveBlob(data: string): Promise<void> {
  const hex = hexOf(digestOf(LEFT));
  const folder = join(data, "blobs", "sha256", hex.slice(0, 2));
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, hex), LEFT);
}

type Recorded = { readonly recording: string; readonly data: string };

/** Records a first start that adopts the left blob, and a push. Goes on until the recording matches `until`. */
async function recordPush(bug?: string, until = /^/, isUpgrade = false): Promise<Recorded> {
  const { path, remove } = await temporaryFolder();
  const [data, output] = [join(path, "data"), join(path, "calls")];
  await leaveBlob(data);
  if (isUpgrade) await writeFile(join(data, "format.json"), '{"format":1}');
  const shows = async (what: RegExp): Promise<void> => {
    await eventually(async () => what.test(await readFile(output, "utf8")), WAIT_MS);
  };
  const store = await meridian({ wrapper: recordingTo(output), ...(bug === undefined ? {} : { bug }) })(path);
  await eventually(async () => await Promise.resolve(store.log.some((line) => line.includes(ADOPTED))), WAIT_MS);
  await new CanonicalPush(store.client, new Oracle(), "order").run();
  await shows(until);
  await store.kill();
  await shows(ENDED);
  const recording = await readFile(output, "utf8");
  await remove();
  return { recording, data };
}

describe("a start and a push", needs("linux", "strace"), () => {
  test("sync the bytes of a blob before its name, the name before any record of it, and that before the client is told", async () => {
    const { recording, data } = await recordPush();

    expect(orderFaults(recording, data)).toEqual([]);
    for (const seen of ["HTTP/1.1 201", "fdatasync", "fsync", "rename"]) expect(recording).toContain(seen);
  });

  test("do so even while the journal is being shortened", async () => {
    const { recording, data } = await recordPush(SHORT_JOURNAL.name, SHORTENED);

    expect(orderFaults(recording, data)).toEqual([]);
  });

  test("sync the backup before they upgrade the data directory", async () => {
    const { recording, data } = await recordPush(undefined, /format-1\.backup"/, true);

    expect(orderFaults(recording, data)).toEqual([]);
  });

  test.each(sample(PLANTED_BUGS, 2))(
    "are reported as faulty when the node would $name",
    async ({ name, fault, also, isOfUpgrade }) => {
      const { recording, data } = await recordPush(name, also === undefined ? undefined : SHORTENED, isOfUpgrade);

      expect(orderFaults(recording, data).join("\n")).toContain(fault);
    },
  );
});

describe("the check of a recording", () => {
  const SEGMENT = "3</data/journal/segment-1>";
  const DIGEST = digestOf(LEFT);
  const SYNC = `2 fdatasync(${SEGMENT}) = 0`;
  const ANSWER = `1 write(4<socket:[1]>, "HTTP/1.1 201 Created\\r\\nDocker-Content-Digest: ${DIGEST}\\r\\n", 9) = 9`;
  const [LINK, RESIDENT] = [`lapp\0${DIGEST}\0`, `Aapp\0${DIGEST}\0`].map((key) => {
    const batch = encodeBatch({ seq: 1, writes: [{ kind: "put", key: Buffer.from(key), value: Buffer.of(1) }] });
    const record = [...Buffer.alloc(HEADER_BYTES), ...batch].map((byte) => `\\${byte.toString(8)}`);
    return `2 pwrite64(${SEGMENT}, "${record.join("")}", ${record.length}, 49) = ${record.length}`;
  });
  const faultsOf = (...calls: readonly unknown[]) => orderFaults(calls.join("\n"), "/data");

  test("allows an answer while a batch of the node's own is being written", () => {
    expect(faultsOf(LINK, SYNC, RESIDENT, ANSWER, SYNC)).toEqual([]);
  });

  test("reports an answer before the client's batch is synced, or written", () => {
    expect(faultsOf(LINK, RESIDENT, ANSWER, SYNC)).toEqual([
      "a client was answered before the journal was synced: journal/segment-1",
    ]);
    expect(faultsOf(RESIDENT, SYNC, ANSWER, LINK, SYNC)).toEqual([
      `a client was answered before the journal had ${DIGEST}`,
    ]);
    expect(faultsOf(LINK, SYNC, ANSWER, '1 write(4<socket:[1]>, "HTTP/1.1 202 Accepted", 9) = 9')).toEqual([
      "a client was answered before the journal had its delete",
    ]);
  });
});
