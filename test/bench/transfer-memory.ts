/** Measures how much a node grows while it serves a large layer that only a peer has, with and without room for it. */
import { startLab } from "../../cluster-sim/lab/lab.ts";
import { isMeshedWithin } from "../../cluster-sim/lab/mesh.ts";
import { applyPolicy, LAZY_POLICY } from "../support/fixtures/lazy-policy.ts";
import { type Address, Exchange, expectStatus, requestHead } from "./harness/exchange.ts";
import { growthMiB, pidListeningOn } from "./harness/processes.ts";
import { atMost, type Judgement } from "./harness/results.ts";
import { pushBlob, uniqueBlob } from "./pushes.ts";

const MIB = 1024 * 1024;
const REPOSITORY = "bench/memory";
/** Large enough to start the threads that write and send, which a node has once for all transfers. */
const WARM_UP_MIB = 16;
const TRANSFER_MIB = 1024;
const GROWTH_MIB_MAX = 64;

export async function judgeTransferMemory(): Promise<readonly Judgement[]> {
  const lab = await startLab({ regions: ["eu", "us"], latencies: "none" });
  try {
    if (!(await isMeshedWithin(lab.nodes, 30_000))) throw new Error("the regions do not reach each other");
    await applyPolicy(lab.node("eu").registry, LAZY_POLICY);
    const [source, asked] = [addressOf(lab.node("eu").registry), addressOf(lab.node("us").registry)];
    await growthOfPull(source, asked, WARM_UP_MIB);
    const storing = await growthOfPull(source, asked, TRANSFER_MIB);
    await lab.node("us").fill();
    const streaming = await growthOfPull(source, asked, TRANSFER_MIB);
    return [
      atMost(`transfer-memory, MiB for ${TRANSFER_MIB} MiB that are stored`, storing, GROWTH_MIB_MAX),
      atMost(`transfer-memory, MiB for ${TRANSFER_MIB} MiB with a full disk`, streaming, GROWTH_MIB_MAX),
    ];
  } finally {
    await lab.stop();
  }
}

async function growthOfPull(source: Address, asked: Address, sizeMiB: number): Promise<number> {
  const blob = uniqueBlob(sizeMiB * MIB);
  const [pushing, pulling] = [new Exchange(source), new Exchange(asked)];
  try {
    await pushBlob(pushing, blob, REPOSITORY);
    return await growthMiB(await pidListeningOn(asked.port), async () => {
      const answer = await pulling.ask([requestHead("GET", `/v2/${REPOSITORY}/blobs/${blob.digest}`)]);
      expectStatus(answer, 200);
      if (answer.bodyBytes !== blob.size) throw new Error(`a pull got ${answer.bodyBytes} bytes of ${blob.size}`);
    });
  } finally {
    pushing.close();
    pulling.close();
  }
}

function addressOf(registry: string): Address {
  const { hostname, port } = new URL(`http://${registry}`);
  return { host: hostname, port: Number(port) };
}
