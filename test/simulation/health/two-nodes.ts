/** Two nodes, of which eu-1 has faulty ports, and clients that keep both busy. */
import type { SimDisk } from "../../../cluster-sim/ports/sim-disk.ts";
import type { World } from "../../../cluster-sim/world.ts";
import { allowsServing } from "../../../nodes/cluster/health/health-checks.ts";
import { wholeSpan } from "../../../nodes/storage/blobs/blob-reader.ts";
import type { FailingOperationJson } from "../../../shared/api/cluster.ts";
import { SMALL_BLOB_BYTES_MAX } from "../../../shared/limits.ts";
import { digestOf } from "../../../shared/oci/digest.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { parseReference, parseRepositoryName } from "../../../shared/oci/reference.ts";
import { bytesIn } from "../../support/simulated/pulling-node.ts";
import { type Member, manifestOf, SIGNAL, SimCluster } from "../../support/simulated/sim-cluster.ts";
import { FaultyPorts } from "./faulty-ports.ts";

export const REPO = parseRepositoryName("app");
const actor = "test";
const CONFIG = {
  // With a single file kept open, chunked uploads close and resume theirs.
  limits: { connections: 1, connectionsPerClient: 1 },
  gc: { grace: "2s", trash: "0s", interval: "1s" },
};

export type TwoNodes = Readonly<Record<"eu" | "us", Member>> & {
  readonly cluster: SimCluster;
  readonly world: World;
  readonly faulty: FaultyPorts;
  /** Where eu-1 keeps its layers. */
  readonly store: SimDisk;
};

export async function twoNodes(kind: "disk" | "bucket", config: object = CONFIG): Promise<TwoNodes> {
  const cluster = SimCluster.unstarted(["eu-1", "us-1"]);
  const [eu, us, faulty] = [cluster.at("eu-1"), cluster.at("us-1"), new FaultyPorts()];
  await eu.start({ config, ports: await faulty.open(cluster.world, eu, kind) });
  await us.start({ config });
  await cluster.world.runFor(3_000);
  return { cluster, world: cluster.world, eu, us, faulty, store: kind === "disk" ? eu.disk : faulty.bucket };
}

/** Names the checks that turn `/healthz/region` red. */
export function red({ node }: Member): readonly string[] {
  const { checks, traffic } = node.health();
  return [...checks, ...traffic].filter(({ isPassing }) => !isPassing).map(({ name }) => name);
}

export function isServing({ node }: Member): boolean {
  return node.health().checks.every(allowsServing);
}

/** Returns what `status` at `asked` says is failing at `about`. */
export async function failingAt(asked: Member, about: Member): Promise<readonly FailingOperationJson[]> {
  const members = await asked.run(async ({ describeMembers }) => await describeMembers(SIGNAL));
  return members.find(({ node }) => node === about.name)?.report?.failing ?? [];
}

/** Large enough to be read from the store, and through the disk cache. */
export function layerOf(name: string): Buffer {
  return Buffer.alloc(SMALL_BLOB_BYTES_MAX + 1, `${name} `);
}

export async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

/** Pushes an image with the layer in two chunks. */
export async function push(
  { node, clock }: Member,
  layer: Buffer,
  pause: () => Promise<void> = async () => {},
): Promise<void> {
  const { uploads, pushManifest } = node.operations;
  const { id } = await uploads.start(REPO, actor);
  const request = { repo: REPO, id, range: undefined, signal: SIGNAL };
  await uploads.append({ ...request, body: once(layer.subarray(0, 100)) });
  await pause();
  await uploads.finish({ ...request, body: once(layer.subarray(100)), digest: digestOf(layer), actor });
  const bytes = manifestOf([layer]);
  const reference = parseReference(`v${Math.floor(clock.monotonicMs()) % 7}`);
  const precondition = { oneOf: undefined, noneOf: undefined };
  await pushManifest.run(
    { repo: REPO, reference, tags: [], bytes, contentType: undefined, precondition, actor },
    SIGNAL,
  );
}

/** Sends a chunk that breaks off, and cancels the upload. */
export async function giveUpUpload({ node }: Member): Promise<void> {
  const { uploads } = node.operations;
  const { id } = await uploads.start(REPO, actor);
  const request = { repo: REPO, id, range: undefined, signal: SIGNAL };
  await uploads.append({ ...request, body: once(Buffer.from("first")) });
  const hangUp = new RegistryError("BLOB_UPLOAD_INVALID");
  const body = (async function* () {
    yield Buffer.from("second");
    throw hangUp;
  })();
  await uploads.append({ ...request, body }).catch((cause: unknown) => {
    if (cause !== hangUp) throw cause;
  });
  await uploads.cancel(REPO, id);
}

/** Pulls a layer as the HTTP handler does, and returns where the node says it is from. */
export async function pull({ node }: Member, layer: Buffer, span = wholeSpan(layer.length)): Promise<string> {
  const options = { plan: { isPull: true, firstSpan: () => span }, isPartial: span.end - span.start < layer.length };
  const blob = await node.operations.pullBlob.run(REPO, digestOf(layer), SIGNAL, options);
  try {
    if (!(await bytesIn(blob, span)).equals(layer.subarray(span.start, span.end))) throw new Error("wrong bytes");
    await blob.url?.();
  } finally {
    await blob.close();
  }
  return blob.source;
}
