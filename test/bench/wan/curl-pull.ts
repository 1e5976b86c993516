/** A client at one site of a link, where this process cannot open connections. It neither hashes nor unpacks. */
import { OCI_IMAGE_MANIFEST } from "../../../shared/oci/media-types.ts";
import { runAt, type Site } from "../../support/wan/wan-link.ts";
import { blobsOf, bytesOf, type Image } from "./images.ts";
import { startClock } from "./rounds.ts";
import { GIVE_UP_MS } from "./store-watch.ts";

const CURL = `curl --fail --fail-early --no-progress-meter --noproxy * --max-time ${GIVE_UP_MS / 1000}`.split(" ");
const AT_ONCE = ["--parallel", "--parallel-immediate", "--write-out", "%{size_download} "];

/** Reads the manifest, then the blobs over `connections` new connections, by default one for each. Returns the ms. */
export async function pullWithCurl(
  site: Site,
  registry: string,
  image: Image,
  connections = blobsOf(image).length,
): Promise<number> {
  const repository = `http://${registry}/v2/${image.repository}`;
  const blobs = blobsOf(image).flatMap(({ digest }) => ["--output", "/dev/null", `${repository}/blobs/${digest}`]);
  const elapsedMs = startClock();
  await runAt(site, [...CURL, "--header", `Accept: ${OCI_IMAGE_MANIFEST}`, `${repository}/manifests/${image.tag}`]);
  const sizes = await runAt(site, [...CURL, ...AT_ONCE, "--parallel-max", String(connections), ...blobs]);
  const tookMs = elapsedMs();

  const bytes = sizes.split(" ").reduce((sum, size) => sum + Number(size), 0);
  if (bytes !== bytesOf([image])) throw new Error(`${registry} sent ${bytes} bytes of ${bytesOf([image])}`);
  return tookMs;
}
