/** Numbered images of five small blobs, four of which all of them share. */
import { digestOf } from "../../../shared/oci/digest.ts";
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { manifestOf } from "../../support/simulated/sim-cluster.ts";
import { type Address, Exchange, expectStatus, requestHead } from "./exchange.ts";
import { REPOSITORIES } from "./fill-with-images.ts";

const CLIENTS = 64;
const SHARED = Array.from({ length: 4 }, (_, index) => Buffer.alloc(1_000, `shared ${index} `));

export function fiveBlobs(index: number): readonly [Buffer, ...Buffer[]] {
  return [Buffer.alloc(1_000, `own ${index} `), ...SHARED];
}

/** `to` is exclusive. The repositories must have the shared blobs. */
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
  const blobs = fiveBlobs(index);
  await send("POST", `blobs/uploads/?digest=${digestOf(blobs[0])}`, "application/octet-stream", blobs[0]);
  await send("PUT", `manifests/v${index}`, OCI_IMAGE_MANIFEST, manifestOf(blobs));
}
