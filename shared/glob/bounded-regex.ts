/**
 * Runs the regular expressions that picomatch writes, in time bounded by expression × text. V8 backtracks, which takes
 * exponential time for `{,}{,}…` or `*a*a*a…`, and linear engines such as RE2 have no lookahead. So V8 gets only the
 * atoms, and the choices between them form an automaton whose states are each tried at most once at each position.
 */
import { invariant } from "../invariant.ts";

/** Leads to all of `next` if `atom`, which is sticky, is absent or matches. */
type State = { readonly id: number; readonly atom: RegExp | undefined; readonly next: State[] };
type Fragment = { readonly first: State; readonly last: State };

const TOKEN = /\\.|\[(?:\\.|[^\\\]])*\]|\((?:\?[:=!])?|[*?]\??|./g;

export class BoundedRegex {
  readonly #tokens: readonly string[];
  readonly #atoms = new Map<string, RegExp>();
  readonly #whole: Fragment;
  #read = 0;
  #states = 0;

  /** `source` is valid, repeats only by `*` and `?`, and looks ahead by a few characters at most. */
  constructor(source: string) {
    this.#tokens = source.match(TOKEN) ?? [];
    this.#whole = this.#alternatives();
  }

  /** Reports whether the expression matches at the start of `text`. */
  test(text: string): boolean {
    const triedAt = Array<number>(this.#states).fill(-1);
    let pending = [this.#whole.first];
    for (let at = 0; pending.length > 0; at += 1) {
      const advanced: State[] = [];
      for (let state = pending.pop(); state !== undefined; state = pending.pop()) {
        if (state === this.#whole.last) return true;
        if (triedAt[state.id] === at) continue;
        triedAt[state.id] = at;
        const end = endOf(state.atom, text, at);
        if (end !== undefined) (end === at ? pending : advanced).push(...state.next);
      }
      pending = advanced;
    }
    return false;
  }

  /** Reads to the end of the group. */
  #alternatives(): Fragment {
    const [first, last] = [this.#state(), this.#state()];
    let tail = first;
    for (let token = this.#take(); token !== undefined && token !== ")"; token = this.#take()) {
      const term = token === "|" ? undefined : this.#repeated(this.#term(token));
      tail.next.push(term?.first ?? last);
      tail = term?.last ?? first;
    }
    tail.next.push(last);
    return { first, last };
  }

  #term(token: string): Fragment {
    if (token === "(" || token === "(?:") return this.#alternatives();
    const source = token.startsWith("(") ? this.#groupSource(token) : token;
    const state = this.#state(this.#atoms.getOrInsertComputed(source, () => new RegExp(source, "y")));
    return { first: state, last: state };
  }

  #groupSource(opening: string): string {
    let source = opening;
    for (let token = this.#take(); token !== ")"; token = this.#take()) {
      invariant(token !== undefined, "a group is closed");
      source += token.startsWith("(") ? this.#groupSource(token) : token;
    }
    return `${source})`;
  }

  #repeated(term: Fragment): Fragment {
    const quantifier = this.#tokens[this.#read]?.[0];
    if (quantifier !== "*" && quantifier !== "?") return term;
    this.#take();
    const first = this.#state();
    const last = quantifier === "*" ? first : this.#state();
    first.next.push(term.first);
    if (last !== first) first.next.push(last);
    term.last.next.push(last);
    return { first, last };
  }

  #take(): string | undefined {
    this.#read += 1;
    return this.#tokens[this.#read - 1];
  }

  #state(atom?: RegExp): State {
    this.#states += 1;
    return { id: this.#states - 1, atom, next: [] };
  }
}

function endOf(atom: RegExp | undefined, text: string, at: number): number | undefined {
  if (atom === undefined) return at;
  atom.lastIndex = at;
  return atom.test(text) ? atom.lastIndex : undefined;
}
