/** What depends on the version of Node. `.ci/run --full` also runs this on an older and on the newest Node. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { describe, expect, onTestFinished, test } from "vitest";
import { canStopParser } from "../../../nodes/http/request/probe-parser.ts";
import { PIPELINED_REQUESTS_MAX } from "../../../nodes/http/server/pipelining.ts";
import { warnAboutRuntime } from "../../../nodes/server/runtime-warnings.ts";
import { NODE_VERSION } from "../../../shared/version.ts";
import { RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { listen } from "../../unit/http/listening-node.ts";

describe("Node's HTTP parser", () => {
  test("passes the check at the start, which notices a parser that goes on", async () => {
    expect(await canStopParser()).toBe(true);
    expect(await canStopParser(() => undefined)).toBe(false);
  });

  test("parses no pipelined request beyond the limit", async () => {
    await using node = await listen();
    let parsed = 0;
    const count = (): void => void (parsed += 1);
    subscribe("http.server.request.start", count);
    onTestFinished(() => void unsubscribe("http.server.request.start", count));
    using flood = await RawConnection.open(node.port);

    // The node hangs up in the middle.
    await flood.write(requestHead("GET", "/").repeat(10 * PIPELINED_REQUESTS_MAX)).catch(() => undefined);
    await flood.rest().catch(() => undefined);

    expect(parsed).toBe(PIPELINED_REQUESTS_MAX + 1);
  });
});

describe("the start of a node", () => {
  async function warningsOn(nodeVersion: string): Promise<readonly object[]> {
    const logged: object[] = [];
    await warnAboutRuntime({ log: (level, event, fields) => logged.push({ level, event, fields }) }, nodeVersion);
    return logged;
  }

  test.for(["26.9.0", "26.10.0", "26.15.0"])("warns of Node %s, and names the remedy", async (nodeVersion) => {
    expect(await warningsOn(nodeVersion)).toEqual([
      {
        level: "warn",
        event: "this version of Node is outdated, and may lack security fixes",
        fields: { nodeVersion, path: process.execPath, hint: `run Meridian on Node ${NODE_VERSION} or later` },
      },
    ]);
  });

  test.for([NODE_VERSION, "26.100.0", "99.0.0"])("does not warn of Node %s", async (nodeVersion) => {
    expect(await warningsOn(nodeVersion)).toEqual([]);
  });
});
