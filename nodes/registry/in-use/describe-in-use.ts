/** Describes the lists of images in use. A caller sees the images that it may pull, and the lists that have any. */
import type { ClusterJson } from "../../../shared/api/cluster.ts";
import type { InUseDetailJson, InUseImageJson, InUseListJson } from "../../../shared/api/in-use.ts";
import { type Caller, maySeeNames } from "../../../shared/auth/caller.ts";
import { formatListedImage, type ListedImage } from "../../../shared/crdt/in-use.ts";
import type { Reference, RepositoryName } from "../../../shared/oci/reference.ts";
import type { InUseLists } from "../../cluster/in-use/in-use-lists.ts";
import { type ResolvedImage, resolveListed } from "../../cluster/in-use/resolve-listed.ts";
import type { WatchInUse } from "../../cluster/in-use/watch-in-use.ts";
import { MetadataReader } from "../../storage/reader/metadata-reader.ts";
import { listsNaming } from "../manifests/in-use-guard.ts";
import { type CheckRegionDeps, checkRegion } from "./check-region.ts";
import { describeMissing } from "./describe-missing.ts";
import { type ManageLists, unknownList } from "./manage-lists.ts";
import { blockedJson, type WatchBlocked } from "./watch-blocked.ts";

const ALERT_IMAGES_MAX = 10;

type Deps = CheckRegionDeps & {
  readonly inUse: InUseLists;
  readonly watchInUse: WatchInUse;
  readonly watchBlocked: Pick<WatchBlocked, "blockedIn" | "among">;
  readonly manageLists: ManageLists;
};

/** `host` is the registry's name in commands. */
export type Viewer = { readonly caller: Pick<Caller, "name" | "may" | "isClusterAdmin">; readonly host: string };

export class DescribeInUse {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  async all(viewer: Viewer, signal: AbortSignal): Promise<InUseListJson[]> {
    const lists: InUseListJson[] = [];
    for (const list of await this.#deps.manageLists.names()) {
      if (!(await this.#isVisible(list, viewer))) continue;
      const { images: _, ...summary } = await this.#describe(list, viewer, signal);
      lists.push(summary);
    }
    return lists;
  }

  /** @throws {RegistryError} `NAME_UNKNOWN`, also for a list that the caller does not see. */
  async one(list: string, viewer: Viewer, signal: AbortSignal): Promise<InUseDetailJson> {
    const exists = (await this.#deps.manageLists.names()).includes(list);
    if (!exists || !(await this.#isVisible(list, viewer))) throw unknownList(list);
    return await this.#describe(list, viewer, signal);
  }

  /** Returns the lists that keep the image from being deleted. Calls no other node. */
  async having(repo: RepositoryName, reference: Reference, viewer: Viewer): Promise<InUseListJson[]> {
    const { inUse, metadata } = this.#deps;
    if (!maySeeNames(viewer.caller, repo)) return [];
    const lists = await listsNaming(inUse, metadata.reader, { repo, reference });
    return await Array.fromAsync(lists, async (list) => await this.#summarize(list, await this.#resolve(list, viewer)));
  }

  /** Returns the lists that are silent, or have missing, denied or blocked images. Reads memory only: `status` must not hang. */
  problems(viewer: Viewer): NonNullable<ClusterJson["inUseProblems"]> {
    const { inUse, watchInUse, watchBlocked, clock, policy } = this.#deps;
    return inUse.reported().flatMap((list) => {
      const missing = watchInUse.missingIn(list).filter(({ repo }) => maySeeNames(viewer.caller, repo));
      const isSilent = inUse.isSilent(list, clock.wallMs()) && this.#showsImages(list, viewer);
      const images = missing.slice(0, ALERT_IMAGES_MAX).map((image) => {
        const { undelete, reason = "" } = describeMissing(image, policy.current(), viewer.host) ?? {};
        return {
          image: formatListedImage(image),
          cause: undelete === undefined ? reason : `${reason}; ${undelete} restores it`,
        };
      });
      const denied = this.#deniedIn(list, viewer);
      const blocked = watchBlocked.blockedIn(list).filter(({ image }) => maySeeNames(viewer.caller, image.repo));
      if (!isSilent && missing.length + denied + blocked.length === 0) return [];
      const others = {
        ...(denied > 0 && { denied }),
        ...(blocked.length > 0 && { blocked: blocked.map(blockedJson) }),
      };
      return { list, isSilent, missing: missing.length, images, ...others };
    });
  }

  /** A report does not say in which repositories the denied images are, so only administrators see their number. */
  #deniedIn(list: string, { caller }: Viewer): number {
    return caller.isClusterAdmin() ? (this.#deps.inUse.lastReport(list)?.denied ?? 0) : 0;
  }

  #showsImages(list: string, { caller }: Viewer): boolean {
    const repos = this.#deps.inUse.contents.get(list)?.names.keys();
    return caller.isClusterAdmin() || repos?.some((repo) => maySeeNames(caller, repo)) === true;
  }

  async #isVisible(list: string, viewer: Viewer): Promise<boolean> {
    return this.#showsImages(list, viewer) || (await this.#deps.manageLists.accountOf(list)) === viewer.caller.name;
  }

  async #resolve(list: string, { caller }: Viewer): Promise<readonly ResolvedImage[]> {
    const { inUse, metadata } = this.#deps;
    const isShown = ({ repo }: ListedImage): boolean => maySeeNames(caller, repo);
    return await resolveListed(
      new MetadataReader(metadata.bulkReads),
      inUse.contents.get(list)?.images.filter(isShown) ?? [],
    );
  }

  async #describe(list: string, viewer: Viewer, signal: AbortSignal): Promise<InUseDetailJson> {
    const listed = await this.#resolve(list, viewer);
    const summary = await this.#summarize(list, listed);
    const { region, platforms = [] } = this.#deps.inUse.lastReport(list) ?? {};
    const images =
      region === undefined
        ? []
        : await checkRegion(this.#deps, { region, platforms, host: viewer.host, listed }, signal);
    const denied = this.#deniedIn(list, viewer);
    const stored = images.filter(({ state }) => state === "stored").length;
    const counts = { ...summary.counts, stored, ...(denied > 0 && { denied }) };
    const blocked = (await this.#deps.watchBlocked.among(listed, signal)).map(blockedJson);
    const isRefused = blocked.some(({ graceEndsAt }) => graceEndsAt === undefined);
    return {
      ...summary,
      counts,
      ...(blocked.length > 0 && { blocked }),
      ...(images.length > 0 && { canStart: isRefused ? "no" : canStart(images, denied) }),
      images,
    };
  }

  async #summarize(list: string, listed: readonly ResolvedImage[]): Promise<InUseListJson> {
    const { inUse, manageLists, clock } = this.#deps;
    const [report, account, nowMs] = [inUse.lastReport(list), await manageLists.accountOf(list), clock.wallMs()];
    const missing = listed.filter((image) => image.missing !== undefined).length;
    return {
      list,
      ...(account !== undefined && { account }),
      ...(report && {
        region: report.region,
        ...(report.platforms.length > 0 && { platforms: [...report.platforms] }),
        reportedAt: new Date(report.atMs).toISOString(),
        ageMs: Math.max(0, Math.floor(nowMs - report.atMs)),
      }),
      isSilent: inUse.isSilent(list, nowMs),
      counts: { ours: listed.length - missing, missing, foreign: report?.foreign ?? 0 },
    };
  }
}

function canStart(images: readonly InUseImageJson[], denied: number): "yes" | "no" | "unknown" {
  const states = new Set(images.map(({ state }) => state));
  if (states.has("missing") || states.has("remote")) return "no";
  return states.has("unknown") || denied > 0 ? "unknown" : "yes";
}
