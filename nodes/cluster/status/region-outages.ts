/**
 * Says when this node last reached each region that does not answer, and whether an image was pushed before or after.
 * Contact ended between the region's last answer and the moment when this node noticed, so a push in between is neither.
 */
import type { OutageJson } from "../../../shared/api/replication.ts";
import type { Region } from "../../../shared/cluster/identity.ts";
import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { defined } from "../../../shared/defined.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import type { Paths } from "../paths/paths.ts";
import type { NodeAnswer } from "./image-replication.ts";

type Deps = {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "self" | "reader">;
  readonly directory: Pick<PeerDirectory, "lastAnsweredMs">;
  readonly paths: Pick<Paths, "pathlessSinceMs">;
  /** Monotonic time of this node's start. It remembers no contact from before. */
  readonly startedMs: number;
};

type ResolvedImage = {
  readonly repo: RepositoryName;
  readonly reference: Reference;
  readonly digest: Digest | undefined;
};

type Push = { readonly atMs: number; readonly region: Region };

/** Has an entry for each region of which no node has answered. */
export async function findOutages(
  { clock, metadata, directory, paths, startedMs }: Deps,
  image: ResolvedImage,
  answers: readonly NodeAnswer[],
): Promise<ReadonlyMap<Region, OutageJson>> {
  const outages = new Map<Region, OutageJson>();
  const toWallMs = (monotonicMs: number): number => clock.wallMs() - (clock.monotonicMs() - monotonicMs);
  for (const [region, nodes] of Map.groupBy(answers, (answer) => answer.region)) {
    if (nodes.some((answer) => answer.image !== undefined)) continue;
    const answered = nodes.flatMap(({ node }) => directory.lastAnsweredMs(node) ?? []);
    const reachedMs = answered.length === 0 ? undefined : toWallMs(Math.max(...answered));
    const sinceMs = toWallMs(Math.max(startedMs, ...answered, ...nodes.map(({ node }) => paths.pathlessSinceMs(node))));
    const push = await pushOf(metadata.reader, image);
    outages.set(region, {
      seenFrom: metadata.self.node,
      since: new Date(sinceMs).toISOString(),
      ...defined({
        lastReachedAt: formatTime(reachedMs),
        pushedAt: formatTime(push?.atMs),
        pushedIn: push?.region,
        pushed: orderOf(push?.atMs, reachedMs, sinceMs),
      }),
    });
  }
  return outages;
}

function orderOf(pushedMs: number | undefined, reachedMs: number | undefined, sinceMs: number): OutageJson["pushed"] {
  if (pushedMs === undefined) return undefined;
  if (pushedMs > sinceMs) return "after";
  return reachedMs !== undefined && pushedMs <= reachedMs ? "before" : undefined;
}

/** For a tag, this is its move to the image: pushing it again gives a region nothing new to fetch. */
async function pushOf(
  reader: Metadata["reader"],
  { repo, reference, digest }: ResolvedImage,
): Promise<Push | undefined> {
  if (digest === undefined) return undefined;
  if (reference.kind === "digest") {
    const link = await reader.manifestLink(repo, digest);
    return link && { atMs: wallMsOf(link.version.hlc), region: link.version.author.region };
  }
  let push: Push | undefined;
  for (const { to, at, author, outcome } of await reader.checkedHistory(repo, reference.tag)) {
    if (to === digest) push = { atMs: wallMsOf(at), region: author.region };
    else if (outcome !== "conflict-lost") break;
  }
  return push;
}

function formatTime(wallMs: number | undefined): string | undefined {
  return wallMs === undefined ? undefined : new Date(wallMs).toISOString();
}
