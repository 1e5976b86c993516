/** Pushes numbered images of five small layers. Four of them, and the configuration, are the same in all. */
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { manifestOf } from "../../support/simulated/blob-cluster.ts";
import { type Address, Exchange, expectStatus, requestHead } from "./exchange.ts";

export const REPOSITORIES = 100;
const CLIENTS = 64;
const SHARED = Array.from({ length: 5 }, (_, index) => Buffer.alloc(1_000, `shared ${index} `));

/** `to` is exclusive. The first `REPOSITORIES` images bring the shared blobs, and must be complete before any other. */
export async function pushImages(address: Address, from: number, to: number): Promise<void> {
  let next = from;
  const client = async (): Promise<void> => {
    const exchange = new Exchange(address);
    try {
      while (next < to) {
        next += 1;
        await pushImage(exchange, next - 1);
      }
    } finally {
      exchange.close();
    }
  };
  await Promise.all(Array.from({ length: Math.min(CLIENTS, to - from) }, client));
}

async function pushImage(exchange: Exchange, index: number): Promise<void> {
  const send = async (method: string, path: string, type: string, body: Buffer): Promise<void> => {
    const headers = { "Content-Type": type, "Content-Length": `${body.length}` };
    const head = requestHead(method, `/v2/bench/app${index % REPOSITORIES}/${path}`, headers);
    expectStatus(await exchange.ask([head, body]), 201);
  };
  const blobs = [...SHARED, Buffer.alloc(1_000, `layer ${index} `)];
  for (const blob of index < REPOSITORIES ? blobs : blobs.slice(-1)) {
    await send("POST", `blobs/uploads/?digest=${digestOf(blob)}`, "application/octet-stream", blob);
  }
  await send("PUT", `manifests/v${index}`, OCI_IMAGE_MANIFEST, manifestOf(blobs));
}
