/** Checks `wait --edges`: an edge that it counts has held the image, whole, at some moment of the wait. */
import type { Digest } from "../../shared/oci/digest.ts";
import type { Reference, RepositoryName } from "../../shared/oci/reference.ts";
import type { NodeHost } from "../host/node-host.ts";
import type { Checking } from "./checking.ts";
import type { EdgeSite } from "./edge-site.ts";
import { type EdgeStore, imageName } from "./edge-store.ts";

const { signal } = new AbortController();

type Wait = { readonly repo: RepositoryName; readonly reference: Reference; readonly timeoutMs: number };

/** Waits at `host`, and resolves to whether the wait has succeeded. */
export async function checkWait(
  { findings, count, note }: Checking,
  sites: readonly EdgeSite[],
  host: NodeHost,
  wait: Wait,
): Promise<boolean> {
  using cleanup = new DisposableStack();
  const watched = sites.map(({ store, onCommit }) => {
    const held = new Set([heldBy(store, wait)]);
    const look = (): void => void held.add(heldBy(store, wait));
    onCommit.add(look);
    cleanup.defer(() => void onCommit.delete(look));
    return { store, held };
  });
  const request = { ...wait, regions: [host.region], level: "resident", edges: "all" } as const;

  const { isReached, digest, edges } = await host.ask(
    async (node) => await node.operations.waitForEdges(request, signal),
  );

  note(
    host.name,
    `waited for ${imageName(digest)}: ${edges.map(({ name, why = "reached" }) => `${name} ${why}`).join(", ")}`,
  );
  const { repo, reference } = wait;
  for (const { store, held } of watched) {
    const { name } = store.host;
    const isCovered = reference.kind === "tag" ? store.matches({ ...reference, repo }) : store.wantsUntagged;
    const isCounted = (isReached && isCovered) || edges.some((edge) => edge.name === name && edge.reached);
    if (!isCounted) continue;
    count("checked waits");
    const what = (): string => `${host.name} says that ${imageName(digest)} has reached ${name}`;
    findings.expect(digest !== undefined && held.has(digest), "a wait for edges is true", what);
  }
  return isReached;
}

function heldBy(edge: EdgeStore, { repo, reference }: Wait): Digest | undefined {
  const digest = reference.kind === "tag" ? edge.served({ ...reference, repo }) : reference.digest;
  return digest !== undefined && edge.isWhole(repo, digest) ? digest : undefined;
}
