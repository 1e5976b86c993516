/** How soon our node is ready with compiled sources, and its memory while idle. */
import { BARE, OWN, OWN_VERSIONS, pause, type ServerPool } from "./harness/contestants.ts";
import { residentMiB } from "./harness/processes.ts";
import { atMost, type Judgement, lineOf, spreadOf, textOf } from "./harness/results.ts";

const IDLE_MIB_MAX = 110;
const IDLE_MS = 1_500;
const READY_MS_MAX = 1_000;

type Start = { readonly name: string; readonly readyMs: number; readonly idleMiB: number };

/** The start of a server that loads nothing tells how fast the machine is at that moment. */
export async function judgeStart(
  pool: ServerPool,
  rounds: number,
  say: (...lines: readonly string[]) => void,
): Promise<readonly Judgement[]> {
  const names = [...OWN_VERSIONS, BARE];
  // The first start creates the store and fills the compile cache.
  for (const name of names) await measureStart(pool, name);
  const starts: Start[] = [];
  for (let round = 0; round < rounds; round += 1) {
    for (const name of round % 2 === 0 ? names : names.toReversed()) starts.push(await measureStart(pool, name));
  }

  const spread = (name: string, field: "readyMs" | "idleMiB") =>
    spreadOf(starts.filter((start) => start.name === name).map((start) => start[field]));
  for (const name of names) {
    say(`${name} is ready after ${textOf(spread(name, "readyMs"))} ms, in ${textOf(spread(name, "idleMiB"))} MiB`);
  }
  const judgements = [
    atMost("ready ms", spread(OWN, "readyMs").median, READY_MS_MAX),
    atMost("idle memory MiB", spread(OWN, "idleMiB").median, IDLE_MIB_MAX),
  ];
  say(...judgements.map(lineOf));
  return judgements;
}

async function measureStart(pool: ServerPool, name: string): Promise<Start> {
  const { pid, readyMs } = await (name === BARE ? pool.startBareServer() : pool.startNode(name));
  await pause(IDLE_MS);
  const idleMiB = await residentMiB(pid);
  await pool.stop(pid);
  return { name, readyMs, idleMiB };
}
