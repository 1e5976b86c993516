/** Compares the objects in the bucket with the policy, once all faults have ended and only owed images are left. */
import type { Digest } from "../../shared/oci/digest.ts";
import type { NodeHost } from "../host/node-host.ts";
import { BUCKET_REGION } from "../model/bucket-plan.ts";
import { prefixOf } from "../ports/sim-bucket.ts";
import type { Ledger, LedgerDeps } from "./ledger.ts";

/** Returns the machines that are gone for good, and still have layers in the bucket that the others could reclaim. */
export function unreclaimed({ hosts, bucket }: LedgerDeps, ledger: Ledger): readonly NodeHost[] {
  const hasLayers = ({ name }: NodeHost): boolean =>
    bucket.objects(prefixOf(name)).some(({ kind }) => kind !== "marker");
  return hosts.filter((host) => host.isGone && ledger.shares(host) && hasLayers(host));
}

/** Returns what is wrong. */
export function differencesFromPolicy(deps: LedgerDeps, ledger: Ledger): readonly string[] {
  const { bucket } = deps;
  const { rule } = deps.plan;
  const needed = new Set<Digest>(ledger.owed.values().flatMap(({ layers }) => layers));
  const inRegion = ledger.members().filter(({ region }) => region === BUCKET_REGION);
  const sharing = inRegion.filter((host) => ledger.shares(host));
  const deleted = new Set(ledger.all.flatMap(({ layers }) => layers)).difference(needed);
  const differences = ledger.members().flatMap(({ name }) => {
    const garbage = [...deleted].filter((layer) => bucket.digestKept(prefixOf(name), layer) !== undefined);
    return garbage.map((layer) => `${name} keeps ${layer}, which nothing needs`);
  });
  for (const { name, node } of ledger.members()) {
    const { state, reason } = node?.operations.gc.state() ?? { state: "down" };
    if (state !== "on") differences.push(`${name} does not collect: ${reason ?? state}`);
  }
  for (const { name } of unreclaimed(deps, ledger)) differences.push(`objects of ${name} are not reclaimed`);
  const copiesMin = rule.mode === "eager" ? Math.min(rule.copies, inRegion.length) : 0;
  for (const layer of needed) {
    const objects = sharing.filter(({ name }) => bucket.digestKept(prefixOf(name), layer) !== undefined);
    const copies = inRegion.filter((host) => host.holdsWhole(layer)).length;
    if (objects.length > rule.copies) {
      differences.push(`${objects.map(({ name }) => name).join(", ")} all keep ${layer}`);
    }
    if (copies < copiesMin) differences.push(`the region has ${copies} of ${copiesMin} copies of ${layer}`);
    if (!ledger.members().some((host) => host.holdsWhole(layer))) differences.push(`no member has ${layer}`);
  }
  return differences;
}
