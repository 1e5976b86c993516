/** Rules about contents, names and READMEs. Each is a pure function from files to breaches. */

import { lineAt } from "./scan-source.ts";
import type { Breach, SourceFile } from "./source-file.ts";
import { EDGE_TIER, moduleOf } from "./tiers.ts";

type Ban = { readonly pattern: RegExp; readonly why: string };

/** Everything that would make two runs of the simulator with one seed differ. */
const AMBIENT: readonly Ban[] = [
  { pattern: /\bDate\s*\.\s*now\b/g, why: "reads the clock of the machine (Date.now)" },
  { pattern: /\bnew\s+Date\s*(?:\(\s*\)|(?=[;,)\n]))/g, why: "reads the clock of the machine (new Date())" },
  { pattern: /(?<![.\w$])performance\b\s*\./g, why: "reads the clock of the machine (performance)" },
  { pattern: /(?<![.\w$])process\s*\./g, why: "asks the process" },
  { pattern: /(?<![.\w$])set(?:Timeout|Interval|Immediate)\s*[(;,)]/g, why: "waits by a timer of the machine" },
  { pattern: /\bAbortSignal\s*\.\s*timeout\b/g, why: "waits by a timer of the machine (AbortSignal.timeout)" },
  { pattern: /\bMath\s*\.\s*random\b/g, why: "draws from the machine (Math.random)" },
  {
    pattern:
      /(?<![\w$])(?:randomBytes|randomUUID|randomInt|randomFill|randomFillSync|getRandomValues|generateKeyPair(?:Sync)?)\b/g,
    why: "draws from the machine (node:crypto)",
  },
  { pattern: /(?<![\w$])(?:webcrypto|subtle)\b/g, why: "uses crypto.subtle, whose order of completion is not ours" },
  { pattern: /\bnew\s+(?:Shared)?Worker\b/g, why: "starts a thread" },
  { pattern: /(?:\bawait|\breturn|[=(,:])\s*fetch\s*\(/g, why: "goes to the network (fetch)" },
  { pattern: /(?<![.\w$])globalThis\b/g, why: "reaches for globalThis" },
];

const ESCAPES: readonly Ban[] = [
  { pattern: /\bas\s+any\b/g, why: "casts to any" },
  {
    pattern: /(?<=[{;}]\s*)(?!private\s+constructor\b)(?:private|protected|public)\s+(?=[\w#])/g,
    why: "uses an access keyword; a private field is #private",
  },
  { pattern: /(?<![.\w$])require\s*\(/g, why: "uses require" },
];

/** `needs` is the only way to skip a test, because it tells the runner why. */
const SKIPS: readonly Ban[] = [
  { pattern: /(?<![\w$])(?:skip|skipIf|runIf|todo)(?![\w$])/g, why: "skips a test without declaring a need" },
];

const COMMENT_ESCAPES: readonly Ban[] = [
  { pattern: /@ts-(?:ignore|nocheck)\b/g, why: "switches the compiler off" },
  { pattern: /\b(?:TODO|FIXME|XXX|HACK)\b(?!.*\bissue \d+)/g, why: "leaves work behind without an issue number" },
];

/** How to recognise a suppression, and the form that its line must have. */
const SUPPRESSIONS: readonly { readonly mention: RegExp; readonly form: RegExp }[] = [
  {
    mention: /\b(?:oxlint|eslint)-disable/,
    form: /\b(?:oxlint|eslint)-disable-(?:next-)?line [a-z0-9-]+\/[a-z0-9-]+(?:, [a-z0-9-]+\/[a-z0-9-]+)* -- \S.{9,}/,
  },
  { mention: /\bbiome-ignore/, form: /\bbiome-ignore \w+(?:\/\w+)*: \S.{9,}/ },
  { mention: /@ts-expect-error/, form: /@ts-expect-error TS\d+: \S.{9,}/ },
];

/** Functions that compute a value from a secret. */
const KEYED = /(?<![\w$])(?:createHmac|scrypt|scryptSync|pbkdf2|pbkdf2Sync)\s*\(/g;
const CONSTANT_TIME = /(?<![\w$])timingSafeEqual\s*\(/;

const SHAPELESS_NAME = /^(?:utils?|helpers?|common|misc)$/;
const DOCUMENTED_FOLDER = /^(?:nodes\/)?[^/]+(?=\/)/;

/** Folder with generated files. */
const GENERATED = "proto/gen/";

const TOP_LEVEL: readonly string[] = [
  "proto",
  "nodes",
  "shared",
  "cluster-sim",
  "test",
  "deploy",
  "docs",
  "package.json",
  "package-lock.json",
  "tsconfig.json",
  "Makefile",
  "README.md",
  "LICENSE",
  "CHANGELOG.md",
];

function breachesOf(bans: readonly Ban[], file: SourceFile, text: string): readonly Breach[] {
  return bans.flatMap(({ pattern, why }) =>
    [...text.matchAll(pattern)].map((match) => `${file.path}:${lineAt(text, match.index)}: ${why}`),
  );
}

/** Finds ambient time, randomness, threads and network calls below `EDGE_TIER`. */
export function breachesOfDeterminism(files: readonly SourceFile[]): readonly Breach[] {
  return files
    .filter((file) => (moduleOf(file.path)?.tier ?? 0) < EDGE_TIER && !file.path.startsWith(GENERATED))
    .flatMap((file) => breachesOf(AMBIENT, file, file.scan.code));
}

/** Finds code in the ports, which must have types only. */
export function breachesOfPortsAreTypes(files: readonly SourceFile[]): readonly Breach[] {
  const runs: readonly Ban[] = [
    {
      pattern: /^(?:export\s+)?(?:async\s+)?(?:function|class|const|let|abstract)\b/gm,
      why: "a port holds types only",
    },
  ];
  return files
    .filter((file) => file.path.startsWith("nodes/ports/"))
    .flatMap((file) => breachesOf(runs, file, file.scan.code));
}

/** Finds ways around the compiler, suppressions without a reason, and unfinished work without an issue number. */
export function breachesOfSkips(files: readonly SourceFile[]): readonly Breach[] {
  return files
    .filter(({ scan }) => scan.imports.some(({ specifier }) => specifier === "vitest"))
    .flatMap((file) => breachesOf(SKIPS, file, file.scan.code));
}

export function breachesOfHonesty(files: readonly SourceFile[]): readonly Breach[] {
  return files
    .filter((file) => !file.path.startsWith(GENERATED))
    .flatMap((file) => [
      ...breachesOf(ESCAPES, file, file.scan.code),
      ...file.scan.comments.flatMap(({ line, text }) => [
        ...COMMENT_ESCAPES.filter(({ pattern }) => text.match(pattern) !== null).map(
          ({ why }) => `${file.path}:${line}: ${why}`,
        ),
        ...text
          .split("\n")
          .flatMap((row, index) =>
            SUPPRESSIONS.some(({ mention, form }) => mention.test(row) && !form.test(row))
              ? [`${file.path}:${line + index}: suppresses without its rule and a reason on the same line`]
              : [],
          ),
      ]),
    ]);
}

/** Finds sources that compute with a secret but lack `timingSafeEqual`: other comparisons leak it by their timing. */
export function breachesOfSecrecy(files: readonly SourceFile[]): readonly Breach[] {
  const bans: readonly Ban[] = [
    { pattern: KEYED, why: "computes a value from a secret, and the file has no timingSafeEqual" },
  ];
  return files
    .filter((file) => !CONSTANT_TIME.test(file.scan.code))
    .flatMap((file) => breachesOf(bans, file, file.scan.code));
}

/** Finds folders and files whose names say nothing about their contents. */
export function breachesOfNaming(files: readonly string[]): readonly Breach[] {
  return files.flatMap((file) =>
    file.split("/").some((part) => SHAPELESS_NAME.test(part.split(".")[0] ?? ""))
      ? [`${file}:1: a name that says nothing`]
      : [],
  );
}

/** Finds entries at the top level that the architecture does not list. Names with a leading dot are left to tools. */
export function breachesOfTopLevel(files: readonly string[]): readonly Breach[] {
  const entries = new Set(files.map((file) => file.split("/")[0] ?? ""));
  return [...entries]
    .filter((entry) => !entry.startsWith(".") && !TOP_LEVEL.includes(entry))
    .map((entry) => `${entry}: does not belong at the top level`);
}

/** Finds top folders, and modules of `nodes/`, that have no README. */
export function breachesOfReadmes(files: readonly string[]): readonly Breach[] {
  const sources = files.filter((file) => /\.(?:ts|proto)$/.test(file) && !file.startsWith(GENERATED));
  const folders = new Set(sources.flatMap((file) => DOCUMENTED_FOLDER.exec(file)?.[0] ?? []));
  return [...folders]
    .toSorted()
    .filter((folder) => !files.includes(`${folder}/README.md`))
    .map((folder) => `${folder}: has no README.md`);
}
