import { expect, onTestFinished, test, vi } from "vitest";

import { linesOfWan } from "../../bench/harness/results.ts";
import { chosen } from "../../bench/harness/variables.ts";
import { REAL_IMAGES, type Release, releasesOf } from "../../bench/wan/real-images.ts";
import { type RealSample, resultOfRealPulls } from "../../bench/wan/real-results.ts";

function listedLayers({ image }: Release): readonly string[] {
  const { layers }: { readonly layers: readonly { readonly digest: string }[] } = JSON.parse(
    Buffer.from(image.bytes).toString(),
  );
  return layers.map(({ digest }) => digest);
}

function sample(client: string, image: string, farMs: number, nearMs: number): RealSample {
  return { client, image, layers: 2, bytes: 3_500_000, farMs, nearMs };
}

test("An update lists the layers that it keeps, and has only the others to transfer", () => {
  const sizes = { name: "app", hasIndex: true, configBytes: 600, layerBytes: [300, 200, 100], keptLayers: 1 };

  const releases = releasesOf(sizes, "lazy/app");

  const [first = [], update = []] = releases.map(listedLayers);
  expect(update.map((digest) => first.indexOf(digest))).toEqual([0, -1, -1]);
  expect(releases.map(({ name, image }) => [name, image.config.size, image.layers.map(({ size }) => size)])).toEqual([
    ["app", 600, [300, 200, 100]],
    ["app update", 600, [200, 100]],
  ]);
});

test("Ratios are taken within a round, and each client is judged by the image with its smallest median", () => {
  const samples = [
    sample("containerd", "alpine", 2000, 1000),
    sample("containerd", "nginx", 900, 1000),
    sample("containerd", "alpine", 3000, 500),
    sample("containerd", "nginx", 4000, 1000),
    sample("containerd", "alpine", 8000, 2000),
    sample("containerd", "nginx", 800, 1000),
    sample("skopeo", "alpine", 1500, 1000),
  ];

  const lines = linesOfWan(resultOfRealPulls(samples, "pulls", 3));

  expect(lines).toEqual([
    "wan-real: pulls; rounds: 3",
    "  client      image   layers  MB    far node, s  near node, s  times as fast",
    "  containerd  alpine  2       3.50  3.00         1.00          4.00 (2.00..6.00)",
    "  containerd  nginx   2       3.50  0.900        1.00          0.900 (0.800..4.00)",
    "  skopeo      alpine  2       3.50  1.50         1.00          1.50 (1.50..1.50)",
    "  smallest median of containerd: nginx                0.900 (0.800..4.00)",
    "  largest median of containerd: alpine                4.00 (2.00..6.00)",
    "  smallest median of skopeo: alpine                   1.50 (1.50..1.50)",
    "  largest median of skopeo: alpine                    1.50 (1.50..1.50)",
    "wan-real, containerd, smallest median to the straight pull\t0.900 (0.800..4.00)\t>= 1\tMISSED",
    "wan-real, skopeo, smallest median to the straight pull\t1.50 (1.50..1.50)\t>= 1\tpass",
  ]);
});

test("A variable chooses images by name, and a name that does not exist is refused", () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  const choose = (words: string): readonly string[] => {
    vi.stubEnv("REAL_IMAGES", words);
    return chosen("REAL_IMAGES", REAL_IMAGES).map(({ name }) => name);
  };

  expect(choose("nginx,alpine")).toEqual(["alpine", "nginx"]);
  expect(() => choose("nginx,alpin")).toThrow("REAL_IMAGES: `alpin` is not one of chart, alpine, distroless,");
  expect(() => choose("")).toThrow("REAL_IMAGES: `` is not one of");
});
