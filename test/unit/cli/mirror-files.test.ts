import { expect, test } from "vitest";
import { MIRROR_FILES } from "../../../nodes/cli/config/mirror-files.ts";

test("containerd soon gives up on a silent node, but not on its last resort", () => {
  const endpoints = [new URL("https://eu.test"), new URL("https://us.test")];
  const settings = ['capabilities = ["pull", "resolve", "push"]', 'dial_timeout = "3s"'];

  expect(MIRROR_FILES.containerd({ registry: "registry.test", endpoints, caPath: undefined }).lines).toEqual([
    'server = "https://eu.test"',
    "",
    '[host."https://eu.test"]',
    ...settings,
    "",
    '[host."https://us.test"]',
    ...settings,
  ]);
});

test("containerd's file for an upstream names only the cluster, and takes no pushes", () => {
  const upstreams = [{ host: "quay.test", prefix: "quay", url: "https://quay.test" }];
  const mirrors = { registry: "quay.test", endpoints: [new URL("https://eu.test")], caPath: undefined, upstreams };

  expect(MIRROR_FILES.containerd(mirrors).lines).toEqual([
    'server = "https://eu.test"',
    'capabilities = ["pull", "resolve"]',
    "",
    '[host."https://eu.test"]',
    'capabilities = ["pull", "resolve"]',
    'dial_timeout = "3s"',
  ]);
});
