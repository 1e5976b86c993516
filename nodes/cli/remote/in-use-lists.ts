/** Asks a node where images run. Nodes of 0.5.0 and earlier have no such lists. */
import { IN_USE_API, type InUseDetailJson } from "../../../shared/api/in-use.ts";
import { CliError, EXIT } from "../terminal/cli-error.ts";
import { isUnknownRoute, type ManagementClient } from "./management-client.ts";

/** Returns every list with the images that the caller may pull. */
export async function readLists(client: ManagementClient, signal: AbortSignal): Promise<readonly InUseDetailJson[]> {
  const details: InUseDetailJson[] = [];
  for (const { list } of (await client.request(IN_USE_API.lists, { query: {} }, signal)).lists) {
    details.push(await client.request(IN_USE_API.get, { params: { list } }, signal));
  }
  return details;
}

export async function explainOldNode<Value>(call: Promise<Value>): Promise<Value> {
  return await call.catch((cause: unknown) => {
    if (!isUnknownRoute(cause)) throw cause;
    const what = "this node runs a version of Meridian that has no lists of images in use";
    throw new CliError({ exitCode: EXIT.failed, what, hint: "upgrade all members of the cluster", cause });
  });
}
