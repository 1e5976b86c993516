import { existsSync, globSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

import { METRICS } from "../shared/api/metrics.ts";
import { withReference } from "./support/manual/markdown.ts";
import { cliReference, configurationReference, metricsReference } from "./support/manual/references.ts";

const ROOT = join(import.meta.dirname, "..");
const PAGES = globSync(["*.md", "{docs,deploy,nodes,shared,proto,cluster-sim,test}/**/*.md"], { cwd: ROOT });
const read = (file: string): string => readFileSync(join(ROOT, file), "utf8");

const GENERATED = new Map<string, () => readonly string[] | Promise<readonly string[]>>([
  ["docs/reference/cli.md", cliReference],
  ["docs/reference/configuration.md", configurationReference],
  ["docs/reference/metrics.md", metricsReference],
]);

test.each([...GENERATED])("%s is as `make docs` writes it", async (file, reference) => {
  await expect(withReference(read(file), await reference())).toMatchFileSnapshot(join(ROOT, file));
});

/** Words for which readers search under another name. Code spans and link targets may hold them, as in a JSON field. */
const NONSTANDARD_TERM = /\b(?:folders?|rights|(?<!(?:certificate|timestamp|unknown)\s+)authorit(?:y|ies))\b/gi;

test("the manual and the help say directory, permissions and CA", async () => {
  const pages = PAGES.filter((file) => file === "README.md" || file.startsWith("docs/"));
  const found = await Promise.all(
    pages.map(async (file) => {
      const reference = await GENERATED.get(file)?.();
      const page = reference === undefined ? read(file) : withReference(read(file), reference);
      const terms = page.replaceAll(/`[^`\n]+`|\]\([^)]*\)/g, "").match(NONSTANDARD_TERM) ?? [];
      return terms.map((term) => `${file}: ${term}`);
    }),
  );

  expect(pages).toContain("docs/reference/cli.md");
  expect(found.flat()).toEqual([]);
});

/** The anchors that GitHub gives to the headings of a page. */
function anchorsOf(file: string): readonly string[] {
  const headings =
    read(file)
      .replaceAll(/^```[^]*?^```/gm, "")
      .match(/(?<=^#+ ).*/gm) ?? [];
  return headings.map((heading) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\w -]/g, "")
      .replaceAll(" ", "-"),
  );
}

function linksOf(file: string): readonly { readonly target: string; readonly anchor: string }[] {
  const links = read(file).matchAll(/(?:\]\(|^\[.+\]: )(?!https?:)([^)#\s]*)#?([^)\s]*)/gm);
  return Array.from(links, ([, path = "", anchor = ""]) => ({
    target: path === "" ? file : join(dirname(file), path),
    anchor,
  }));
}

test("every link within the project leads to a file, and to a heading that it has", () => {
  const broken = PAGES.flatMap((file) =>
    linksOf(file)
      .filter(
        ({ target, anchor }) =>
          !existsSync(join(ROOT, target)) || (anchor !== "" && !anchorsOf(target).includes(anchor)),
      )
      .map(({ target, anchor }) => `${file}: ${target}#${anchor}`),
  );

  expect(PAGES).toContain("docs/reference/concepts.md");
  expect(broken).toEqual([]);
});

test("every page that a message, an alert, the chart or a comment names exists", () => {
  const sources = globSync("{nodes,shared,cluster-sim,deploy}/**/*.{ts,svelte,yaml,tpl,txt}", { cwd: ROOT });
  const named = new Set(sources.flatMap((file) => read(file).match(/(?<!containerd, |\/)docs\/[\w/-]+\.md/g) ?? []));

  expect(named).toContain("docs/policy.md");
  expect([...named].filter((page) => !PAGES.includes(page))).toEqual([]);
});

test.each([
  ["README.md", "docs"],
  ["README.md", "docs/internals"],
  ["docs/reference/README.md", "docs/reference"],
])("%s links every page of %s", (index, folder) => {
  const linked = [index, ...linksOf(index).map(({ target }) => target)];

  expect(PAGES.filter((file) => dirname(file) === folder && !linked.includes(file))).toEqual([]);
});

test("every metric that a page names exists", () => {
  const named = PAGES.flatMap((file) => read(file).match(/\bmeridian_\w*[a-z]\b/g) ?? []);

  expect(named.filter((name) => !(name in METRICS))).toEqual([]);
});
