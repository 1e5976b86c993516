/** Checks that an edge which says `current` holds what the hub has last listed to it, or something newer. */

import type { Node } from "../../nodes/node.ts";
import type { SyncRuleJson } from "../../shared/api/sync.ts";
import { PAGE_ENTRIES_MAX } from "../../shared/limits.ts";
import { parseRepositoryName, type RepositoryName } from "../../shared/oci/reference.ts";
import type { HubRequest } from "../network/hub-link.ts";
import type { Checking } from "./checking.ts";
import { type EdgeStore, imageName } from "./edge-store.ts";

/** The time that an edge gets to take in a listing. */
const COMPARE_MS = 500;
const { signal } = new AbortController();

type Listing = Awaited<ReturnType<Node["operations"]["listDigests"]["run"]>>;

export async function statusOf({ operations }: Node): Promise<SyncRuleJson | undefined> {
  return (await operations.describeSync.status(signal)).rules[0];
}

export class CurrentState {
  readonly #deps: Checking;
  readonly #edge: EdgeStore;
  readonly #listings = new Map<RepositoryName, { readonly listing: Listing | undefined; readonly atMs: number }>();

  constructor(deps: Checking, edge: EdgeStore) {
    this.#deps = deps;
    this.#edge = edge;
  }

  /** For `HubLink.onRequest`. It reads the listing just before the edge does. */
  readonly onRequest = ({ call, remote = "" }: HubRequest, node: Node): (() => void) | undefined => {
    if (call === "catalog") return this.#onCatalog(node);
    if (call !== "digests") return undefined;
    const repo = parseRepositoryName(remote);
    let listing: Listing | undefined;
    node.operations.listDigests.run(repo).then(
      (listed) => (listing = listed),
      () => undefined,
    );
    return () => {
      const tags = listing?.tags.map(({ tag, digest }) => `${tag.slice(0, 10)}=${imageName(digest)}`) ?? [];
      this.#deps.note(this.#edge.host.name, `${node.self.node} lists ${repo}: ${tags.join(" ")}`);
      if (listing !== undefined) this.#noteUnsigned(listing);
      this.#listings.set(repo, { listing, atMs: this.#deps.world.nowMs });
    };
  };

  async check(): Promise<void> {
    const { world, findings, count } = this.#deps;
    const { host } = this.#edge;
    if ((await host.ask(statusOf))?.state !== "current") return;
    findings.expect(this.#listings.size > 0, "current is true", () => `${host.name} has compared nothing`);
    for (const [repo, { listing, atMs }] of this.#listings) {
      if (listing === undefined || world.nowMs - atMs < COMPARE_MS) continue;
      count("checked states");
      for (const what of this.#lacking(repo, listing)) findings.add("current is true", what);
    }
  }

  /** A catalog without a repository replaces its listing, as an empty listing by the same lagging node would. */
  #onCatalog({ operations }: Node): () => void {
    let names: readonly string[] | undefined;
    operations.listRepositories({ after: undefined, limit: PAGE_ENTRIES_MAX }).then(
      ({ entries }) => (names = entries),
      () => undefined,
    );
    return () => {
      for (const [repo, known] of this.#listings) {
        if (names?.includes(repo) === false) this.#listings.set(repo, { ...known, listing: undefined });
      }
    };
  }

  #noteUnsigned({ tags, referrers }: Listing): void {
    const listed = new Set([...tags, ...referrers].map(({ digest }) => digest));
    for (const { digest } of tags) {
      if (!listed.has(this.#deps.hub.releaseWith(digest).signature.digest)) this.#edge.listedUnsigned.add(digest);
    }
  }

  *#lacking(repo: RepositoryName, { tags, referrers }: Listing): Generator<string> {
    const { hub } = this.#deps;
    const edge = this.#edge;
    const listed = new Set([...tags, ...referrers].map(({ digest }) => digest));
    for (const key of edge.wantedAmong(tags.map((one) => ({ ...one, kind: "tag", repo }) as const))) {
      const { digest, hlc } = key;
      if (hub.mayBeBlocked(digest)) continue;
      const served = edge.served(key);
      if (hub.explain(key, served, hlc) === undefined) yield `${edge.describe(key)}, not ${imageName(digest)}`;
      if (served !== digest || hub.wasDeleted(repo, digest)) continue;
      const release = hub.releaseWith(digest);
      if (listed.has(release.signature.digest) && !edge.isSigned(repo, release)) {
        yield `${edge.describe(key)}, which lacks its signature`;
      }
    }
  }
}
