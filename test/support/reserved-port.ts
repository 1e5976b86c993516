import { anyPorts } from "../../cluster-sim/lab/free-ports.ts";

/** For a port that is bound later or again, or must stay closed. One from `listen(0)` is anybody's once it is closed. */
export async function reservedPort(): Promise<number> {
  return (await anyPorts(0)).control;
}
