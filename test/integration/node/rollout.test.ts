/** Two nodes of a region under mutual TLS, of which one stops or leaves. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { SimTelemetry } from "../../../cluster-sim/ports/sim-telemetry.ts";
import { NEXT_PIECE_MS } from "../../../nodes/cluster/transfer/outbound/running-reads.ts";
import { createGrpc } from "../../../nodes/rpc/grpc.ts";
import { startPeerServer } from "../../../nodes/rpc/server/server.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { type } from "../../support/clients/cli-session.ts";
import { RawConnection } from "../../support/clients/raw-http.ts";
import { eventually } from "../../support/eventually.ts";
import { TestAuthority } from "../../support/fixtures/certificates.ts";
import { config, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { calls, NEVER, nodeInfo } from "../../support/fixtures/rpc-fixture.ts";
import { type ConfiguredNode, startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const PASSWORD = "correct horse battery";

async function serving({ ops }: ConfiguredNode): Promise<string> {
  return await (await fetch(`http://${ops}/healthz/serving`)).text();
}

async function startRegion({ hasAccounts = false } = {}) {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const authority = await TestAuthority.create(path);
  const adminPasswordFile = join(path, "password");
  await writeFile(adminPasswordFile, PASSWORD);
  const start = async (node: string, ...seeds: readonly string[]): Promise<ConfiguredNode> => {
    const { peers } = await authority.configure(node);
    // Longer than the test may take, so that a stop which waits it out fails.
    const keys = { node, peers, join: seeds, data: join(path, node), shutdownGrace: "1h" };
    const started = await startConfiguredNode(hasAccounts ? { ...keys, auth: { adminPasswordFile } } : keys);
    onTestFinished(started.stop);
    return started;
  };
  const staying = await start("eu-0");
  await eventually(async () => (await serving(staying)) === "ok\n");
  const going = await start("eu-1", staying.peer);
  await eventually(async () => (await serving(going)) === "ok\n");
  return { path, staying, going, start };
}

test("a push that began on a stopping node ends through its sibling, and an unused connection delays nothing", async () => {
  const { staying, going } = await startRegion();
  const [content, settings] = [layer("slow", 100_000), config("slow")];
  const location = await going.client.startUpload("app");
  using _ = await RawConnection.open(going.client.port);

  const stopped = going.stop();
  await expect.poll(async () => await serving(going)).toBe("[-] stopping: shutting down\nnot ready\n");

  expect((await fetch(`http://${going.registry}/v2/`)).headers.get("connection")).toBe("close");
  expect((await staying.client.sendChunk(location, 0, content.bytes)).status).toBe(202);
  expect((await staying.client.finishUpload(location, content.digest)).status).toBe(201);
  await staying.client.pushBlob("app", settings.bytes);
  expect((await staying.client.putManifest("app", "v1", image({ config: settings, layers: [content] }))).status).toBe(
    201,
  );
  await stopped;
});

/** Returns a function that requests a range of one of `layers`. */
async function pushForRanges({ client, registry }: ConfiguredNode, ...layers: readonly ReturnType<typeof layer>[]) {
  const settings = config("ranged");
  for (const { bytes } of [...layers, settings]) await client.pushBlob("app", bytes);
  await client.putManifest("app", "v1", image({ config: settings, layers }));
  return async ({ digest }: (typeof layers)[number], range: string) =>
    await fetch(`http://${registry}/v2/app/blobs/${digest}`, { headers: { range: `bytes=${range}` } });
}

test("a download in ranges that began on a stopping node may request its rest, also after a slow part", async () => {
  const { going } = await startRegion();
  // More than the sockets' buffers hold, so that the first part is still being sent.
  const content = layer("ranged", 16_400_000);
  const request = await pushForRanges(going, content);
  const slow = await request(content, "0-15999999");

  const stopped = going.stop();
  await sleep(NEXT_PIECE_MS + 200);
  const parts = [await slow.bytes()];
  for (const range of ["16000000-16199999", "16200000-"]) parts.push(await (await request(content, range)).bytes());

  expect(digestOf(Buffer.concat(parts))).toBe(content.digest);
  await stopped;
});

test("steady ranges of one layer after another do not hold a stop", async () => {
  const { going } = await startRegion();
  const layers = Array.from({ length: 8 }, (_, index) => layer(`ranged ${index}`, 200_000));
  const request = await pushForRanges(going, ...layers);
  let count = 0;
  const readNext = async (): Promise<number> => {
    const content = layers[count++ % layers.length] ?? expect.unreachable();
    return (await (await request(content, "0-149999")).bytes()).length;
  };
  expect(await readNext()).toBe(150_000);

  const stopped = going.stop();

  // The ranges are too frequent for one download to have ended, but those of each layer are not.
  await expect
    .poll(async () => await readNext().catch(() => "refused"), { interval: NEXT_PIECE_MS / 4 })
    .toBe("refused");
  await stopped;
});

test("one login lets another node leave, which lasts until it is admitted", async () => {
  const { path, staying, going, start } = await startRegion({ hasAccounts: true });
  const environment = { DOCKER_CONFIG: path };
  const meridian = async (...words: readonly string[]) =>
    await type([...words, "--server", staying.registry], { environment });
  expect(await meridian("members", "leave", "eu-1")).toMatchObject({ exitCode: 4 });
  await type(["login", staying.registry, "-u", "admin", "--password-stdin"], { environment, input: PASSWORD });

  expect(await meridian("members", "leave", "eu-1")).toEqual({
    exitCode: 0,
    out: "eu-1 left\n",
    err: expect.stringMatching(/^eu-1 has left\nerase the disk of eu-1 .*\n$/m),
  });
  expect((await meridian("audit")).out).toMatch(/admin .*member\.leave +eu-1/);
  await going.stop();
  const restarted = await start("eu-1", staying.peer);
  expect(await serving(restarted)).toContain("it has left the cluster; `meridian members admit eu-1` takes it back");

  await eventually(async () => (await meridian("members", "admit", "eu-1")).exitCode === 0);
  await eventually(async () => (await serving(restarted)) === "ok\n");
});

test("a node whose leave is interrupted serves again", async () => {
  const { staying, going } = await startRegion();
  const settings = config("late");
  await going.client.pushBlob("app", settings.bytes);
  const interrupt = new AbortController();
  const leaving = type(["members", "leave", "eu-1", "--server", staying.registry], { signal: interrupt.signal });
  await eventually(async () => (await serving(going)).includes("leaving"));

  interrupt.abort();

  expect((await leaving).exitCode).not.toBe(0);
  await eventually(async () => (await serving(going)) === "ok\n");
  expect((await going.client.putManifest("app", "v1", image({ config: settings, layers: [] }))).status).toBe(201);
});

test("the peer listener tells when the blobs that peers are reading have been sent", async () => {
  const rest = Promise.withResolvers<Uint8Array>();
  async function* readBlob(): AsyncGenerator<Uint8Array> {
    yield Uint8Array.of(1);
    yield await rest.promise;
  }
  const telemetry = new SimTelemetry();
  const grpc = createGrpc(telemetry, undefined);
  const server = await startPeerServer({
    listen: "127.0.0.1:0",
    grpc,
    self: nodeInfo("eu-1"),
    service: () => calls({ readBlob }),
    telemetry,
  });
  onTestFinished(async () => await server.stop(0));
  const link = grpc.peers(() => nodeInfo("eu-0")).dial(server.address);
  onTestFinished(link.close);
  let sent: Promise<string> | undefined;

  for await (const _ of link.readBlob(digestOf(Uint8Array.of(1, 2)), 0, NEVER)) {
    if (sent !== undefined) continue;
    sent = server.blobsSent().then(() => "sent");
    expect(await Promise.race([sent, link.report(NEVER).then(() => "sending")])).toBe("sending");
    rest.resolve(Uint8Array.of(2));
  }

  expect(await sent).toBe("sent");
});
