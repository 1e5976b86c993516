/**
 * Runs the regular expressions that picomatch writes, in time bounded by expression × text. V8 backtracks, which takes
 * exponential time for `{,}{,}…` or `*a*a*a…`, and linear engines such as RE2 have no lookahead. So V8 gets only the
 * atoms, and the choices between them form an automaton whose states are each tried at most once at each position.
 */
import { invariant } from "../invariant.ts";

/** An automaton state. It moves to all states in `next` if `atom`, a sticky regex, is absent or matches. */
type State = { readonly id: number; readonly atom: RegExp | undefined; readonly next: State[] };
type Fragment = { readonly first: State; readonly last: State };

const TOKEN = /\\.|\[(?:\\.|[^\\\]])*\]|\((?:\?[:=!])?|[*?]\??|./g;

export class BoundedRegex {
  readonly #tokens: readonly string[];
  readonly #atoms = new Map<string, RegExp>();
  readonly #automaton: Fragment;
  #tokenIndex = 0;
  #stateCount = 0;

  /** `source` must be valid, use only the quantifiers `*` and `?`, and look ahead by a few characters at most. */
  constructor(source: string) {
    this.#tokens = source.match(TOKEN) ?? [];
    this.#automaton = this.#parseAlternatives();
  }

  /** Reports whether the expression matches at the start of `text`. */
  test(text: string): boolean {
    const triedAt = Array<number>(this.#stateCount).fill(-1);
    let pending = [this.#automaton.first];
    for (let at = 0; pending.length > 0; at += 1) {
      const advanced: State[] = [];
      for (let state = pending.pop(); state !== undefined; state = pending.pop()) {
        if (state === this.#automaton.last) return true;
        if (triedAt[state.id] === at) continue;
        triedAt[state.id] = at;
        const end = endOf(state.atom, text, at);
        if (end !== undefined) (end === at ? pending : advanced).push(...state.next);
      }
      pending = advanced;
    }
    return false;
  }

  /** Parses up to the end of the current group. */
  #parseAlternatives(): Fragment {
    const [first, last] = [this.#newState(), this.#newState()];
    let tail = first;
    for (let token = this.#nextToken(); token !== undefined && token !== ")"; token = this.#nextToken()) {
      const term = token === "|" ? undefined : this.#applyQuantifier(this.#parseTerm(token));
      tail.next.push(term?.first ?? last);
      tail = term?.last ?? first;
    }
    tail.next.push(last);
    return { first, last };
  }

  #parseTerm(token: string): Fragment {
    if (token === "(" || token === "(?:") return this.#parseAlternatives();
    const source = token.startsWith("(") ? this.#groupSource(token) : token;
    const state = this.#newState(this.#atoms.getOrInsertComputed(source, () => new RegExp(source, "y")));
    return { first: state, last: state };
  }

  #groupSource(opening: string): string {
    let source = opening;
    for (let token = this.#nextToken(); token !== ")"; token = this.#nextToken()) {
      invariant(token !== undefined, "a group is closed");
      source += token.startsWith("(") ? this.#groupSource(token) : token;
    }
    return `${source})`;
  }

  #applyQuantifier(term: Fragment): Fragment {
    const quantifier = this.#tokens[this.#tokenIndex]?.[0];
    if (quantifier !== "*" && quantifier !== "?") return term;
    this.#nextToken();
    const first = this.#newState();
    const last = quantifier === "*" ? first : this.#newState();
    first.next.push(term.first);
    if (last !== first) first.next.push(last);
    term.last.next.push(last);
    return { first, last };
  }

  #nextToken(): string | undefined {
    this.#tokenIndex += 1;
    return this.#tokens[this.#tokenIndex - 1];
  }

  #newState(atom?: RegExp): State {
    this.#stateCount += 1;
    return { id: this.#stateCount - 1, atom, next: [] };
  }
}

function endOf(atom: RegExp | undefined, text: string, at: number): number | undefined {
  if (atom === undefined) return at;
  atom.lastIndex = at;
  return atom.test(text) ? atom.lastIndex : undefined;
}
