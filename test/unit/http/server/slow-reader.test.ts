/** Pipelined reads by a client that takes several idle periods for them. */
import { Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { describe, expect, test } from "vitest";
import { fixReceiveBuffer, narrowListener } from "../../../support/clients/narrow-socket.ts";
import { requestHead } from "../../../support/clients/raw-http.ts";
import { needs } from "../../../support/runner/requirements.ts";
import { connectTo } from "../../../support/transport.ts";
import { listen } from "../listening-node.ts";
import { ask, KIB } from "./cached-reads.ts";

describe("pipelined reads", () => {
  test("reach a slow client complete", needs("linux"), async () => {
    const idleMs = 1_000;
    await using node = await listen({ idleMs });
    const blob = await node.push("team/app", Buffer.alloc(1_000_000, "x"));
    for (let read = 0; read < 2; read += 1) await ask(node, "GET", blob);
    narrowListener(node.port, 32 * KIB);
    const { socket: reader, tcp } = await connectTo(node.port);
    fixReceiveBuffer(tcp, 64 * KIB);
    const startedMs = performance.now();

    // The second answer takes longer than a reader may be idle, but this reader is never idle.
    const wait = JSON.stringify({ image: "team/app:v1", regions: "all", level: "known", timeoutMs: 2 * idleMs });
    const headers = [`Content-Length: ${wait.length}`, "Connection: close"];
    reader.write(`${requestHead("GET", blob)}${requestHead("POST", "/api/v1/wait", headers)}${wait}`);
    let answers = "";
    // Iterating over the socket would take all that it has buffered at once, and then pause for that long.
    const slowly = new Writable({
      highWaterMark: 1,
      write(chunk: Buffer, _encoding, done) {
        answers += chunk.toString("latin1");
        setTimeout(done, ((idleMs / 4) * chunk.length) / (64 * KIB));
      },
    });
    await pipeline(reader, slowly);

    expect(answers.match(/HTTP\/1\.1 \d+/g)).toEqual(["HTTP/1.1 200", "HTTP/1.1 200"]);
    expect(answers.match(/x{1000000}/)).not.toBeNull();
    expect(performance.now() - startedMs).toBeGreaterThan(3 * idleMs);
  });
});
