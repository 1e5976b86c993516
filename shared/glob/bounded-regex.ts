/**
 * Runs the regular expressions that picomatch writes, in time bounded by expression × text. V8 backtracks, which takes
 * exponential time for `{,}{,}…` or `*a*a*a…`, and linear engines such as RE2 have no lookahead. Simulating an automaton
 * takes seconds to match one long name against a policy of 100 KiB.
 *
 * So an expression is compiled to bitwise instructions on sets of positions in the text, which handle 30 positions at
 * once. Each term maps the positions where it may end to those where it then begins, which makes a lookahead an ordinary
 * term. Bit 0 is the end of the text. Source: Cameron et al., "Bitwise Data Parallelism in Regular Expression Matching"
 * (PACT 2014).
 */
import { invariant } from "../invariant.ts";

/** So many positions, and the carry of their sum, fit a small integer of V8. */
export const BLOCK_BITS = 30;
const BLOCK = 2 ** BLOCK_BITS - 1;

/** The first registers hold the sets that depend only on the text. Those of characters and classes follow. */
const ANYWHERE = 0;
const AT_END = 1;
const AT_START = 2;
/** Takes the characters that the expression does not name. */
const UNUSED = 3;

/** An instruction is one of these operations, the register that it writes, and the two that it reads. */
const AND = 0;
const AND_NOT = 1;
const OR = 2;
/** Moves the first set back by one character, and keeps what is in the second. */
const STEP = 3;
/** Extends the first set, a subset of the second, back through each run of consecutive positions in the second. */
const SPREAD = 4;

const ASCII = 128;
const TOKEN = /\\.|\[(?:\\.|[^\\\]])*\]|\((?:\?[:=!])?|[*?]\??|\{0,1\}|\{1,2\}|./g;
const LITERAL = /^(?:\\\W|[^\\[.()|^$*?])$/;
const QUANTIFIER = /^(?:[*?]|\{.)/;

type Register = number;
/** Emits the instructions of a part of the expression, and returns the register of its starts. */
type Term = (ends: Register) => Register;
/** `verdicts` caches `regex` for ASCII: 1 for a member, and -1 for any other character. */
type CharacterClass = { readonly register: Register; readonly regex: RegExp; readonly verdicts: Int8Array };

export class BoundedRegex {
  readonly #prefix: string;
  readonly #code: Int32Array;
  readonly #characters: Uint16Array;
  readonly #classes: readonly CharacterClass[];
  readonly #result: Register;
  readonly #registers: Int32Array;
  /** What `STEP` and `SPREAD` pass on to the next block. */
  readonly #carries: Int32Array;

  /** `source` must be valid ASCII. Its quantifiers are `?`, `{0,1}`, `{1,2}`, and `*` on a term of exactly one character. */
  constructor(source: string) {
    const tokens = source.match(TOKEN) ?? [];
    const compiler = new Compiler(tokens);
    this.#prefix = prefixOf(tokens);
    this.#result = compiler.compile();
    this.#code = Int32Array.from(compiler.code);
    this.#characters = compiler.characters;
    this.#classes = compiler.classes;
    this.#registers = new Int32Array(compiler.registerCount);
    this.#carries = new Int32Array(compiler.registerCount);
  }

  /** Reports whether the expression matches at the start of `text`. */
  test(text: string): boolean {
    if (!text.startsWith(this.#prefix)) return false;
    this.#carries.fill(0);
    for (let end = text.length; end >= 0; end -= BLOCK_BITS) {
      this.#loadBlock(text, end);
      this.#runBlock();
    }
    return (((this.#registers[this.#result] ?? 0) >> (text.length % BLOCK_BITS)) & 1) === 1;
  }

  /** Bit `n` of this block is the position `end - n`. A character's set has the positions before it. */
  #loadBlock(text: string, end: number): void {
    const registers = this.#registers.fill(0);
    registers[ANYWHERE] = BLOCK;
    if (end === text.length) registers[AT_END] = 1;
    if (end < BLOCK_BITS) registers[AT_START] = 1 << end;
    const first = Math.max(0, end - BLOCK_BITS + 1);
    const last = Math.min(end, text.length - 1);
    for (let at = first; at <= last; at += 1) {
      const register = this.#characters[text.charCodeAt(at)] ?? UNUSED;
      registers[register] = (registers[register] ?? 0) | (1 << (end - at));
    }
    for (const { register, regex, verdicts } of this.#classes) {
      let positions = 0;
      for (let at = first; at <= last; at += 1) {
        const character = text.charCodeAt(at);
        let verdict = verdicts[character] ?? 0;
        if (verdict === 0) {
          verdict = regex.test(text.charAt(at)) ? 1 : -1;
          verdicts[character] = verdict;
        }
        if (verdict === 1) positions |= 1 << (end - at);
      }
      registers[register] = positions;
    }
  }

  #runBlock(): void {
    const code = this.#code;
    const registers = this.#registers;
    const carries = this.#carries;
    for (let at = 0; at < code.length; at += 4) {
      const operation = code[at] ?? 0;
      const target = code[at + 1] ?? 0;
      const left = registers[code[at + 2] ?? 0] ?? 0;
      const right = registers[code[at + 3] ?? 0] ?? 0;
      if (operation < STEP) {
        registers[target] = operation === OR ? left | right : left & (operation === AND ? right : ~right);
        continue;
      }
      const sum = (left + (operation === STEP ? left : right) + (carries[target] ?? 0)) | 0;
      carries[target] = sum >> BLOCK_BITS;
      registers[target] = (operation === STEP ? sum : (sum ^ right) | left) & right;
    }
  }
}

/** Returns the text with which every match of `^(?:…)$` begins. It rules out most names of a policy's other rules. */
function prefixOf(tokens: readonly string[]): string {
  if (tokens[0] !== "^" || tokens[1] !== "(?:") return "";
  let depth = 0;
  for (const token of tokens.slice(1, -2)) {
    if (token.startsWith("(")) depth += 1;
    if (token === ")") depth -= 1;
    if (depth === 0 || (depth === 1 && token === "|")) return "";
  }
  if (tokens.at(-1) !== "$") return "";
  const length = tokens
    .slice(2)
    .findIndex((token, at) => !LITERAL.test(token) || QUANTIFIER.test(tokens[at + 3] ?? ""));
  return tokens
    .slice(2, 2 + length)
    .map((token) => token.at(-1))
    .join("");
}

class Compiler {
  readonly code: number[] = [];
  /** The register of each character, by its code. */
  readonly characters = new Uint16Array(ASCII).fill(UNUSED);
  readonly classes: CharacterClass[] = [];
  registerCount = UNUSED + 1;
  readonly #tokens: readonly string[];
  /** By their source, the sets that depend only on the text. */
  readonly #constants = new Map<string, Register>();
  #tokenIndex = 0;

  constructor(tokens: readonly string[]) {
    this.#tokens = tokens;
  }

  compile(): Register {
    return this.#parseAlternatives()(ANYWHERE);
  }

  /** Parses up to the end of the current group. */
  #parseAlternatives(): Term {
    const sequences: Term[][] = [[]];
    for (let token = this.#nextToken(); token !== undefined && token !== ")"; token = this.#nextToken()) {
      if (token === "|") sequences.push([]);
      else sequences.at(-1)?.push(this.#parseQuantified(token));
    }
    return (ends) =>
      sequences
        .map((terms) => terms.reduceRight((starts, term) => term(starts), ends))
        .reduce((left, right) => this.#emit(OR, left, right));
  }

  #parseQuantified(token: string): Term {
    const first = this.#tokenIndex - 1;
    const term = this.#parseTerm(token);
    const quantifier = this.#tokens[this.#tokenIndex] ?? "";
    if (!QUANTIFIER.test(quantifier)) return term;
    const source = this.#sourceFrom(first);
    this.#nextToken();
    const optional: Term = (ends) => this.#emit(OR, ends, term(ends));
    if (quantifier === "{1,2}") return (ends) => term(optional(ends));
    if (!quantifier.startsWith("*")) return optional;
    return (ends) => {
      const starts = this.#constant(`(?=${source})`, () => term(ANYWHERE));
      return this.#emit(OR, ends, this.#emit(SPREAD, this.#emit(STEP, ends, starts), starts));
    };
  }

  #parseTerm(token: string): Term {
    if (token === "(" || token === "(?:") return this.#parseAlternatives();
    if (token.startsWith("(")) {
      const first = this.#tokenIndex;
      const body = this.#parseAlternatives();
      const source = `(?=${this.#sourceFrom(first)}`;
      const operation = token === "(?=" ? AND : AND_NOT;
      return (ends) =>
        this.#emit(
          operation,
          ends,
          this.#constant(source, () => body(ANYWHERE)),
        );
    }
    if (token === "^" || token === "$") return (ends) => this.#emit(AND, ends, token === "^" ? AT_START : AT_END);
    const positions = LITERAL.test(token) ? this.#character(token) : this.#constant(token, () => this.#class(token));
    return (ends) => this.#emit(STEP, ends, positions);
  }

  #character(token: string): Register {
    const character = token.charCodeAt(token.length - 1);
    invariant(character < ASCII, "an expression is in ASCII");
    if (this.characters[character] === UNUSED) this.characters[character] = this.#newRegister();
    return this.characters[character] ?? UNUSED;
  }

  #class(token: string): Register {
    const register = this.#newRegister();
    this.classes.push({ register, regex: new RegExp(token), verdicts: new Int8Array(ASCII) });
    return register;
  }

  #constant(source: string, emit: () => Register): Register {
    return this.#constants.getOrInsertComputed(source, emit);
  }

  #emit(operation: number, left: Register, right: Register): Register {
    const target = this.#newRegister();
    this.code.push(operation, target, left, right);
    return target;
  }

  #newRegister(): Register {
    this.registerCount += 1;
    return this.registerCount - 1;
  }

  #sourceFrom(firstToken: number): string {
    return this.#tokens.slice(firstToken, this.#tokenIndex).join("");
  }

  #nextToken(): string | undefined {
    this.#tokenIndex += 1;
    return this.#tokens[this.#tokenIndex - 1];
  }
}
