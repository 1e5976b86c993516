/** Starts the longest files first: at the end of a phase, one of them would run alone, with a processor idle. */
import { relative } from "node:path";
import { BaseSequencer, type TestSpecification } from "vitest/node";
import { type FileTime, nameOf, RECORDED, readTimes, secondsIn, type TestFile } from "./file-seconds.ts";

export class LongestFirst extends BaseSequencer {
  override async shard(specifications: TestSpecification[]): Promise<TestSpecification[]> {
    const { index = 1, count = 1 } = this.ctx.config.shard ?? {};
    const shards = evenShards(this.#filesOf(specifications), readTimes(RECORDED), count);
    return (shards[index - 1] ?? []).map(({ specification }) => specification);
  }

  override async sort(specifications: TestSpecification[]): Promise<TestSpecification[]> {
    // oxlint-disable-next-line unicorn/no-array-sort -- the runner's own order of files, and no array's
    const files = this.#filesOf(await super.sort(specifications));
    return longestFirst(files, readTimes(RECORDED)).map(({ specification }) => specification);
  }

  #filesOf(specifications: readonly TestSpecification[]) {
    return specifications.map((specification) => ({
      specification,
      path: relative(this.ctx.config.root, specification.moduleId),
      project: specification.project.name,
    }));
  }
}

/**
 * The files of a project stay together, because a worker is replaced whenever the project changes, and loads the sources
 * anew. The project with the longest file comes first. Files without a time end their project, in the given order.
 */
export function longestFirst<File extends TestFile>(
  files: readonly File[],
  times: readonly FileTime[],
): readonly File[] {
  const secondsOf = secondsIn(times);
  const sorted = files.toSorted((left, right) => (secondsOf(right) ?? 0) - (secondsOf(left) ?? 0));
  return [...Map.groupBy(sorted, ({ project }) => project).values()].flat();
}

/** Gives each file, the longest first, to the shard with the least time. The runner lists files in no fixed order. */
export function evenShards<File extends TestFile>(
  files: readonly File[],
  times: readonly FileTime[],
  count: number,
): readonly (readonly File[])[] {
  const secondsOf = secondsIn(times);
  const byName = files.toSorted((left, right) => (nameOf(left) < nameOf(right) ? -1 : 1));
  const timed = byName.map((file) => ({ file, seconds: Math.max(secondsOf(file) ?? 1, 0.1) }));
  const sorted = timed.toSorted((left, right) => right.seconds - left.seconds);
  const shards = Array.from({ length: count }, () => ({ seconds: 0, files: new Array<File>() }));
  for (const { file, seconds } of sorted) {
    const shortest = shards.reduce((best, shard) => (shard.seconds < best.seconds ? shard : best));
    shortest.seconds += seconds;
    shortest.files.push(file);
  }
  return shards.map((shard) => shard.files);
}
