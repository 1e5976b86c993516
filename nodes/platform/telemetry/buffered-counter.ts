/**
 * A counter that sums its increments until the next scrape. For each increment, prom-client joins the labels into a
 * string and hashes it, which a cached read would pay three times. Here a series is found by one lookup for each label.
 */
import { Counter, type CounterConfiguration } from "prom-client";
import { invariant } from "../../../shared/invariant.ts";
import type { Labels } from "../../ports/telemetry.ts";

type Series = { readonly labels: Labels; amount: number };

/** A trie, with one level for the name of each label and one for its value. */
type Branch = { series: Series | undefined; readonly children: Map<unknown, Branch> };

export class BufferedCounter {
  readonly #counter: Counter;
  readonly #root = newBranch();
  readonly #series = new Set<Series>();

  constructor(options: CounterConfiguration<string>) {
    this.#counter = new Counter<string>({ ...options, collect: () => this.#flush() });
  }

  /** @throws for an unknown label, or an amount that is negative or not finite. */
  inc(labels: Labels, amount: number): void {
    invariant(amount >= 0 && Number.isFinite(amount), "a counter grows by a finite amount");
    const branch = this.#branchOf(labels);
    branch.series ??= this.#addSeries({ ...labels });
    branch.series.amount += amount;
  }

  /** `labels` must have the order that `inc` got. */
  remove(labels: Labels): void {
    const branch = this.#branchOf(labels);
    if (branch.series !== undefined) this.#series.delete(branch.series);
    branch.series = undefined;
    this.#counter.remove(labels);
  }

  #branchOf(labels: Labels): Branch {
    let branch = this.#root;
    for (const name of Object.keys(labels)) branch = childOf(childOf(branch, name), labels[name]);
    return branch;
  }

  #addSeries(labels: Labels): Series {
    // prom-client checks the labels here, and not during a scrape.
    this.#counter.inc(labels, 0);
    const series = { labels, amount: 0 };
    this.#series.add(series);
    return series;
  }

  #flush(): void {
    for (const series of this.#series) {
      this.#counter.inc(series.labels, series.amount);
      series.amount = 0;
    }
  }
}

function newBranch(): Branch {
  return { series: undefined, children: new Map() };
}

function childOf({ children }: Branch, key: unknown): Branch {
  return children.get(key) ?? children.getOrInsert(key, newBranch());
}
