/** Steps of a long run: scenarios with a seed, whose results go into the figures. All take a few minutes together. */

import { SHORT_JOURNAL } from "../bugs/torture-bugs.ts";
import { inSandbox } from "./enter-sandbox.ts";
import type { Figures } from "./harness/figures.ts";
import { dishonest, unreported } from "./scenarios/corruption.ts";
import { SWEEP_FAULTS } from "./scenarios/sweep.ts";

const CYCLES = 60;
const METADATA_INJECTIONS = 60;
const BLOB_INJECTIONS = 120;
const PEER_INJECTIONS = 32;
const FIRST_STARTS = 8;

export type Step = {
  readonly name: string;
  /** Returns what was found. */
  readonly run: (seed: string, figures: Figures) => Promise<readonly unknown[]>;
};

async function cut(
  disaster: "power-cut" | "kill",
  seed: string,
  figures: Figures,
  changes: { readonly bug?: string } = {},
): Promise<readonly unknown[]> {
  const { cycles, acknowledged, faults } = await inSandbox.cuts(disaster, { seed, cycles: CYCLES, ...changes });
  figures.add(disaster === "kill" ? "kills" : "power_cuts", cycles);
  figures.add("acknowledged_writes", acknowledged);
  figures.add("acknowledged_writes_at_fault", faults.length);
  figures.add("wrong_bytes_served", faults.filter(({ kind }) => kind === "wrong bytes").length);
  return faults;
}

async function rot(seed: string, figures: Figures): Promise<readonly unknown[]> {
  const counts = { metadataInjections: METADATA_INJECTIONS, blobInjections: BLOB_INJECTIONS };
  const { injections } = await inSandbox.rot({ seed, ...counts });
  const wrong = [...new Set([...dishonest(injections), ...unreported(injections)])];
  figures.add("rot_injections", injections.length);
  figures.add("rot_lies", wrong.filter(({ outcome }) => outcome === "lied").length);
  figures.add("rot_silences", wrong.filter(({ outcome }) => outcome !== "lied").length);
  return wrong;
}

async function corruptBesidePeer(seed: string, figures: Figures): Promise<readonly unknown[]> {
  const { injected, findings } = await inSandbox.corruptBesidePeer({ seed, blobInjections: PEER_INJECTIONS });
  figures.add("rot_beside_peer_injections", injected);
  figures.add("rot_beside_peer_findings", findings.length);
  return findings;
}

async function cutFirstStarts(seed: string, figures: Figures): Promise<readonly unknown[]> {
  const { starts, findings } = await inSandbox.firstStarts({ seed, cycles: FIRST_STARTS });
  figures.add("first_starts", starts);
  figures.add("first_start_findings", findings.length);
  return findings;
}

async function exhaust(figures: Figures): Promise<readonly unknown[]> {
  const findings: unknown[] = [];
  for (const scenario of ["full-ext4", "full-tmpfs", "no-inodes"] as const) {
    const report = await inSandbox.exhaustion(scenario);
    figures.add("full_disk_steps", report.steps);
    findings.push(...report.findings);
  }
  findings.push(...(await inSandbox.fewFiles()).findings, ...(await inSandbox.noFiles()).findings);
  figures.add("full_disk_findings", findings.length);
  return findings;
}

async function failDisks(figures: Figures): Promise<readonly unknown[]> {
  const findings: unknown[] = [];
  for (const scenario of ["late-sync", "read-only", "lost-sectors"] as const) {
    findings.push(...(await inSandbox.failingDisk(scenario)).findings);
    figures.add("failing_disks", 1);
  }
  figures.add("failing_disk_findings", findings.length);
  return findings;
}

export const STEPS: readonly Step[] = [
  { name: "power-cut", run: async (seed, figures) => await cut("power-cut", seed, figures) },
  {
    name: "power-cut with a short journal",
    run: async (seed, figures) => await cut("power-cut", seed, figures, { bug: SHORT_JOURNAL.name }),
  },
  { name: "first starts", run: cutFirstStarts },
  { name: "rot", run: rot },
  { name: "rot beside a peer", run: corruptBesidePeer },
  { name: "kill", run: async (seed, figures) => await cut("kill", seed, figures) },
  { name: "exhaustion", run: async (_seed, figures) => await exhaust(figures) },
  { name: "failing disks", run: async (_seed, figures) => await failDisks(figures) },
  ...SWEEP_FAULTS.map((fault) => ({
    name: `sweep with ${fault}`,
    run: async (_seed: string, figures: Figures) => {
      const { cells, findings } = await inSandbox.sweep({ faults: [fault] });
      figures.add("sweep_cells", cells);
      figures.add("sweep_findings", findings.length);
      return findings;
    },
  })),
];
