/** SeaweedFS with one bucket, inside the namespaces of a `DeployedRegion`, where only its programs reach it. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { invariant } from "../../../shared/invariant.ts";
import type { PrivateMachine } from "../deploy/private-machine.ts";
import { S3_CREDENTIALS, S3_IDENTITIES, weedArguments } from "../servers/s3-server.ts";

const PORTS = [8333, 8334, 8335, 8336, 8337, 8338, 8339, 8340];
const ENDPOINT = `http://127.0.0.1:${PORTS[0]}`;
const BUCKET = "images";
const SIGNED = `--aws-sigv4 aws:amz:us-east-1:s3 -u ${S3_CREDENTIALS.accessKeyId}:${S3_CREDENTIALS.secretAccessKey}`;
const CURL = `curl -fsS ${SIGNED} -H x-amz-content-sha256:UNSIGNED-PAYLOAD`;

/** A node's `storage`. */
export const ON_BUCKET = {
  driver: "s3",
  s3: { endpoint: ENDPOINT, region: "us-east-1", forcePathStyle: true, bucket: BUCKET },
};

export type LayerObject = { readonly node: string; readonly hex: string; readonly size: number };

export async function startBucket(machine: PrivateMachine): Promise<void> {
  await mkdir(join(machine.folder, "weed"));
  await writeFile(join(machine.folder, "weed/s3.json"), S3_IDENTITIES);
  // SeaweedFS's parts meet at sockets in /tmp that are named by their ports, so each server needs a /tmp of its own.
  const start = `mount --bind weed /tmp; cd /tmp; exec weed ${weedArguments(PORTS).join(" ")}`;
  machine.daemon("weed", `unshare --mount sh -ec '${start}'`);
  // The second write to a new bucket takes over 10 s, which would fail a node's health check.
  await machine.shell(`curl -fs --retry 120 --retry-delay 1 --retry-all-errors ${ENDPOINT}/healthz
    ${CURL} -X PUT ${ENDPOINT}/${BUCKET}; head -c 300000 /dev/zero > weed/sample
    for key in first second; do ${CURL} -T weed/sample ${ENDPOINT}/${BUCKET}/$key; done
    for key in first second; do ${CURL} -X DELETE ${ENDPOINT}/${BUCKET}/$key; done`);
}

export async function listLayers(machine: PrivateMachine): Promise<readonly LayerObject[]> {
  const xml = await machine.shell(`${CURL} '${ENDPOINT}/${BUCKET}?list-type=2&max-keys=10000'`);
  invariant(xml.includes("<IsTruncated>false<"), "the objects fit one page");
  const matches = xml.matchAll(/<Key>[^<]*\/([^/<]+)\/blobs\/sha256\/..\/(\w+)<\/Key>.*?<Size>(\d+)</g);
  return Array.from(matches, ([, node = "", hex = "", size]) => ({ node, hex, size: Number(size) }));
}
