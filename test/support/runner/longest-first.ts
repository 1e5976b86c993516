/** Starts the longest files first: at the end of a phase, one of them would run alone, with a processor idle. */
import { relative } from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { type FileSeconds, RECORDED, readSeconds } from "./file-seconds.ts";

export class LongestFirst extends BaseSequencer {
  /** The runner lists the kinds in no fixed order, so two shards could disagree on a file that runs in several. */
  override async shard(specifications: TestSpecification[]): Promise<TestSpecification[]> {
    const byKind = specifications.toSorted((left, right) => left.project.name.localeCompare(right.project.name));
    return await super.shard(byKind);
  }

  override async sort(specifications: TestSpecification[]): Promise<TestSpecification[]> {
    // oxlint-disable-next-line unicorn/no-array-sort -- the runner's own order of files, and no array's
    const files = (await super.sort(specifications)).map((specification) => ({
      specification,
      path: relative(this.ctx.config.root, specification.moduleId),
      kind: specification.project.name,
    }));
    return longestFirst(files, readSeconds(RECORDED)).map(({ specification }) => specification);
  }
}

/**
 * The files of a kind stay together, because a worker is replaced whenever the kind changes, and loads the sources anew.
 * The kind with the longest file comes first. Files without a time end their kind, in the given order.
 */
export function longestFirst<File extends { readonly path: string; readonly kind: string }>(
  files: readonly File[],
  seconds: FileSeconds,
): readonly File[] {
  const secondsOf = ({ path }: File): number => seconds.get(path)?.seconds ?? 0;
  const sorted = files.toSorted((left, right) => secondsOf(right) - secondsOf(left));
  return [...Map.groupBy(sorted, ({ kind }) => kind).values()].flat();
}
