import { expect, test } from "vitest";
import { SimKv } from "../../../cluster-sim/ports/sim-kv.ts";
import { prefixesOf } from "../../../shared/glob/glob.ts";
import { parseRepositoryName } from "../../../shared/oci/reference.ts";
import { imageNamed, openMetadata, push } from "../../support/fixtures/metadata-fixture.ts";
import { RowCounter } from "../../support/simulated/counting-kv.ts";

const NAMES = ["blue/app", "green/app", "green/web", "re", "red", "red/app", "ree", "white/app"];
const PREFIXES = prefixesOf([{ pattern: "red/**" }, { pattern: "blue/*" }, { pattern: "red/app" }]);

const counter = new RowCounter(new SimKv());
const metadata = await openMetadata(counter.kv, "eu");
for (const name of NAMES) await push(metadata, imageNamed(name), [], parseRepositoryName(name));

test("a list of the repositories under some prefixes reads no other", async () => {
  counter.take();

  expect(await metadata.lists.repositories({ limit: 100 }, PREFIXES)).toEqual(["blue/app", "red", "red/app"]);
  expect(counter.take().total).toBe(3);
});

test.for([
  [undefined, ["blue/app", "red"]],
  ["blue/app", ["red", "red/app"]],
  ["green", ["red", "red/app"]],
  ["red", ["red/app"]],
  ["white", []],
] as const)("its page after %s is %j", async ([after, names]) => {
  expect(await metadata.lists.repositories({ after, limit: 2 }, PREFIXES)).toEqual(names);
});

test("no prefix lists nothing, and the empty one everything", async () => {
  expect(await metadata.lists.repositories({ limit: 100 }, [])).toEqual([]);
  expect(await metadata.lists.repositories({ limit: 100 }, [""])).toEqual(NAMES);
});
