/** Compares globs by their text. An exact comparison takes exponential time, so the results are conservative. */
import { BLOCK_BITS } from "./bounded-regex.ts";
import { type Glob, literalStartOf } from "./glob.ts";

/** A leading dot counts as a wildcard, because a stored glob may begin with `./`, which picomatch ignores. */
const WILDCARD = /[*?[{!]|^\./;

/** A step is about 10 ns. */
const COMPARISON_STEPS = 4;
const PREFIX_CHARACTERS_PER_STEP = 4;
const READ_STEPS = 60;
const COMPILE_STEPS_PER_CHARACTER = 200;
/** For each block of the name. */
const MATCH_STEPS = 40;
const MATCH_STEPS_PER_CHARACTER = 3;

/** What the comparisons need of a glob's text. */
type Shape = {
  readonly isLiteral: boolean;
  /** The text before the first wildcard, and its complete components. */
  readonly prefix: string;
  readonly directory: string;
  /** Sorted. Every matching name begins with one. There are several if the first wildcard lists plain words. */
  readonly prefixes: readonly string[];
  readonly start: string;
  /** Whether the glob ends in `/**`, and so matches everything below a name that it matches. */
  readonly isSubtree: boolean;
};

/** Reads each glob once, so use one comparer for many pairs. */
export class GlobComparer {
  readonly #shapes = new Map<Glob, Shape>();
  readonly #compiled = new Set<Glob>();
  /** Is told the cost of each comparison, before the work is done. */
  readonly spend: (steps: number) => void;

  constructor(spend: (steps: number) => void = () => {}) {
    this.spend = spend;
  }

  /** Reports whether `outer` certainly matches all that `inner` does. */
  covers(outer: Glob, inner: Glob): boolean {
    const { pattern } = inner;
    this.spend(COMPARISON_STEPS + pattern.length / PREFIX_CHARACTERS_PER_STEP);
    if (outer.pattern === "**" || outer.pattern === pattern) return true;
    const { isLiteral, directory } = this.#shapeOf(inner);
    if (isLiteral) return this.matches(outer, pattern);
    const { prefix, isSubtree } = this.#shapeOf(outer);
    if (outer.pattern.length === prefix.length + 1 && outer.pattern.endsWith("*")) {
      return pattern.startsWith(prefix) && !/[/!]|\*\*/.test(pattern.slice(prefix.length));
    }
    return isSubtree && directory !== "" && this.matches(outer, directory);
  }

  /** Returns `false` only if no name matches both. */
  mayOverlap(left: Glob, right: Glob): boolean {
    this.spend(COMPARISON_STEPS);
    const ofLeft = this.#shapeOf(left);
    if (ofLeft.isLiteral) return this.matches(right, left.pattern);
    const ofRight = this.#shapeOf(right);
    if (ofRight.isLiteral) return this.matches(left, right.pattern);

    // In sorted order, a text that does not begin the next greater one begins no later one.
    for (let [leftAt, rightAt] = [0, 0]; ;) {
      const [one, other] = [ofLeft.prefixes[leftAt], ofRight.prefixes[rightAt]];
      if (one === undefined || other === undefined) return false;
      this.spend(1 + one.length / PREFIX_CHARACTERS_PER_STEP);
      if (one < other ? other.startsWith(one) : one.startsWith(other)) return true;
      if (one < other) leftAt += 1;
      else rightAt += 1;
    }
  }

  /** Like `glob.matches`, but counts the work. */
  matches(glob: Glob, name: string): boolean {
    const { start } = this.#shapeOf(glob);
    this.spend(1 + start.length / PREFIX_CHARACTERS_PER_STEP);
    if (!name.startsWith(start)) return false;
    this.spendOnMatch(glob, name);
    return glob.matches(name);
  }

  /** Counts a match of any kind of glob. The first one compiles it. */
  spendOnMatch(glob: Glob, name: string): void {
    const blocks = Math.ceil((name.length + 1) / BLOCK_BITS);
    const compileSteps = this.#compiled.has(glob) ? 0 : COMPILE_STEPS_PER_CHARACTER;
    this.#compiled.add(glob);
    const { length } = glob.pattern;
    this.spend(length * compileSteps + blocks * (MATCH_STEPS + length * MATCH_STEPS_PER_CHARACTER));
  }

  #shapeOf(glob: Glob): Shape {
    return this.#shapes.getOrInsertComputed(glob, this.#read);
  }

  readonly #read = ({ pattern }: Glob): Shape => {
    this.spend(READ_STEPS + 2 * pattern.length);
    const prefix = pattern.split(WILDCARD, 1)[0] ?? "";
    const words = /^\{([\w-]+(?:,[\w-]+)+)\}/.exec(pattern.slice(prefix.length))?.[1]?.split(",") ?? [""];
    return {
      isLiteral: prefix === pattern,
      prefix,
      directory: prefix.slice(0, Math.max(0, prefix.lastIndexOf("/"))),
      prefixes: words.toSorted().map((word) => prefix + word),
      start: literalStartOf(pattern),
      isSubtree: /^[^!].*\/\*\*$/.test(pattern),
    };
  };
}

/** For a single pair. Code that compares the rules of a policy with each other runs in `analyze`. */
export function mayOverlap(left: Glob, right: Glob): boolean {
  return new GlobComparer().mayOverlap(left, right);
}
