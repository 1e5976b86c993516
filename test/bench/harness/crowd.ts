/** Gives a repository many tags, as a client may: one manifest, pushed again and again with new tags. */
import { TAG_PARAMETERS_MAX } from "../../../shared/limits.ts";
import { digestOf, manifestHeaders, pushManifest, uniqueManifest } from "../pushes.ts";
import { type Address, Exchange, expectStatus, requestHead } from "./exchange.ts";
import type { Dataset } from "./measure.ts";

/** Adds `tags` tags to the repository of `stock`. */
export async function crowd(
  address: Address,
  { repository, parts }: Pick<Dataset, "repository" | "parts">,
  tags: number,
): Promise<void> {
  const image = uniqueManifest(...parts);
  const target = `/v2/${repository}/manifests/${digestOf(image.bytes)}`;
  const exchange = new Exchange(address);
  try {
    await pushManifest(exchange, image, repository);
    for (let from = 0; from < tags; from += TAG_PARAMETERS_MAX) {
      const count = Math.min(TAG_PARAMETERS_MAX, tags - from);
      const words = Array.from({ length: count }, (_, index) => `tag=crowd-${from + index}`);
      const head = requestHead("PUT", `${target}?${words.join("&")}`, manifestHeaders(image.bytes));
      expectStatus(await exchange.ask([head, image.bytes]), 201);
    }
  } finally {
    exchange.close();
  }
}
