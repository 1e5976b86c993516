/**
 * Replaces each alias by the node that it names and checks the keys, in one pass. The library searches the document for
 * each alias and the mapping for each key, which takes seconds for 100 KiB.
 */
import { type Document, isAlias, isCollection, isNode, isPair, isScalar } from "yaml";

type TreeMistake = { readonly offset: number | undefined; readonly message: string };
/** `size` includes what aliases bring in. */
type Inlined = { readonly node: unknown; readonly size: number };

/** What a value counts for, besides its characters. */
const NODE_SIZE = 8;
const GROWTH_MAX = 100;

/** The document may be converted to values only if this finds no mistake. */
export function inlineAliases(document: Document, sizeMax: number): readonly TreeMistake[] {
  const walk = new Walk();
  const { size } = walk.inline(document.contents);
  if (size <= Math.min(sizeMax, GROWTH_MAX * walk.writtenSize)) return walk.mistakes;
  return [
    { offset: undefined, message: "Excessive alias count: the document is too large once each alias is written out" },
  ];
}

class Walk {
  readonly mistakes: TreeMistake[] = [];
  writtenSize = 0;
  /** `undefined` inside the anchor's own node. */
  readonly #anchors = new Map<string, Inlined | undefined>();

  inline(node: unknown): Inlined {
    const ownSize = NODE_SIZE + (isScalar(node) && typeof node.value === "string" ? node.value.length : 0);
    this.writtenSize += ownSize;
    if (isAlias(node)) {
      const named = this.#anchors.get(node.source);
      if (named === undefined) {
        this.#report(node, "Unresolved alias: no anchor of this name ends before it; quote a value that begins with *");
      }
      return named ?? { node, size: ownSize };
    }

    const anchor = isNode(node) ? node.anchor : undefined;
    if (anchor !== undefined) this.#anchors.set(anchor, undefined);
    const inlined = { node, size: ownSize + (isCollection(node) ? this.#inlineItems(node.items) : 0) };
    if (anchor !== undefined) this.#anchors.set(anchor, this.#anchors.get(anchor) ?? inlined);
    return inlined;
  }

  #inlineItems(items: unknown[]): number {
    const keys = new Set<unknown>();
    let size = 0;
    const replace = (node: unknown): unknown => {
      const inlined = this.inline(node);
      size += inlined.size;
      return inlined.node;
    };
    for (const [index, item] of items.entries()) {
      if (!isPair(item)) {
        items[index] = replace(item);
        continue;
      }
      const { key } = item;
      if (isScalar(key) && keys.has(key.value)) this.#report(key, "Map keys must be unique");
      if (isScalar(key)) keys.add(key.value);
      item.key = replace(key);
      if (isCollection(item.key)) this.#report(key, "a key cannot be a list or a mapping");
      item.value = replace(item.value);
    }
    return size;
  }

  #report(node: unknown, message: string): void {
    this.mistakes.push({ offset: isNode(node) ? node.range?.[0] : undefined, message });
  }
}
