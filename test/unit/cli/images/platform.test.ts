import { expect, test } from "vitest";
import { parsePlatform } from "../../../../nodes/cli/images/platform.ts";
import { platformDistance } from "../../../../shared/oci/platform-match.ts";

const OFFERED = ["amd64/v3", "386", "amd64", "arm/v6", "arm", "arm64/v8.7", "arm64/v8.2", "arm64", "s390x"];

test.each([
  ["linux/amd64", ["amd64", "386"]],
  ["Linux/x86_64/v4", ["amd64/v3", "amd64", "386"]],
  ["linux/arm64/v8", ["arm64", "arm", "arm/v6"]],
  ["aarch64", ["arm64", "arm", "arm/v6"]],
  ["linux/arm64/v9", ["arm64/v8.2", "arm64", "arm", "arm/v6"]],
  ["linux/arm/7", ["arm", "arm/v6"]],
  ["linux/armel", ["arm/v6"]],
  ["linux/s390x", ["s390x"]],
  ["windows/amd64", []],
])("%s runs %j, best first", (machine, expected) => {
  const distance = (name: string): number => platformDistance(parsePlatform(machine), parsePlatform(`linux/${name}`));

  expect(OFFERED.filter((name) => distance(name) < Infinity).toSorted((a, b) => distance(a) - distance(b))).toEqual(
    expected,
  );
});

test.each(["", "linux/", "linux/amd64,linux/arm64", "a/b/c/d"])("%j is not a platform", (text) => {
  expect(() => parsePlatform(text)).toThrow("is not a platform");
});
