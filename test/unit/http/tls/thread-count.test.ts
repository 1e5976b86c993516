import { expect, test } from "vitest";
import { defaultThreadCount } from "../../../../nodes/http/tls/thread-count.ts";

const MIB = 1024 * 1024;

test.for([
  { cores: 1, limitMiB: 0, threads: 0 },
  { cores: 2, limitMiB: 0, threads: 2 },
  { cores: 64, limitMiB: 0, threads: 8 },
  { cores: 64, limitMiB: 2 ** 44, threads: 8 },
  { cores: 64, limitMiB: 768, threads: 8 },
  { cores: 64, limitMiB: 767, threads: 7 },
  { cores: 64, limitMiB: 512, threads: 4 },
  { cores: 2, limitMiB: 512, threads: 2 },
  { cores: 64, limitMiB: 128, threads: 0 },
])("$cores cores and a limit of $limitMiB MiB give $threads TLS threads", ({ cores, limitMiB, threads }) => {
  expect(defaultThreadCount(cores, limitMiB * MIB)).toBe(threads);
});
