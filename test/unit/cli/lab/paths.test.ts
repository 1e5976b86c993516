import { expect, test } from "vitest";
import { Paths } from "../../../../cluster-sim/lab/paths.ts";
import { linksOf, nodeAt } from "../../../support/fixtures/lab-nodes.ts";

const [eu, us, ap, sa] = [nodeAt("eu"), nodeAt("us"), nodeAt("ap"), nodeAt("sa")];

test.each([
  ["goes around a cut link", [eu, us, ap], ["eu ap", "ap eu"], [eu, us, ap]],
  ["needs both directions", [eu, us, ap], ["eu us", "ap eu"], [eu]],
  ["goes through one node at most", [eu, us, ap, sa], ["eu ap", "eu sa", "us sa"], [eu, us, ap]],
  ["leads neither to nor through a node that is down", [eu, nodeAt("us", "down"), ap], ["eu ap"], [eu]],
])("a path %s", (_, nodes, cuts, reachable) => {
  const paths = new Paths({ nodes, links: () => linksOf(nodes, cuts) });
  paths.sample(0);

  expect(paths.reachable(eu, nodes, 0)).toEqual(reachable);
});

test("a path goes only through allowed nodes", () => {
  const paths = new Paths({ nodes: [eu, us, ap], links: () => linksOf([eu, us, ap], ["eu ap"]) });
  paths.sample(0);

  expect(paths.reachable(eu, [eu, ap], 0)).toEqual([eu]);
});

test("a healed link is a path for the pulls that begin more than 2 s later", () => {
  const cuts = ["eu us"];
  const paths = new Paths({ nodes: [eu, us], links: () => linksOf([eu, us], cuts) });
  paths.sample(1_000);
  cuts.pop();
  paths.sample(9_000);

  expect([0, 3_000, 3_001].map((sinceMs) => paths.reachable(eu, [eu, us], sinceMs))).toEqual([[eu], [eu], [eu, us]]);
});
