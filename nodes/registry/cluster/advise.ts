import type { PolicyView } from "../../../shared/policy/policy.ts";
import { isHub } from "../../../shared/policy/sections/upstreams.ts";
import { adviseForgetting } from "../../../shared/status/tombstone-text.ts";
import type { AntiEntropy } from "../../cluster/anti-entropy/anti-entropy.ts";

type Deps = { readonly policy: Pick<PolicyView, "current">; readonly audit: Pick<AntiEntropy, "state"> };

/** Returns the suggestions that `status` shows. Reads only memory. */
export function advise({ policy, audit }: Deps): readonly string[] {
  const { isUnknown, forgetDeletesAfterMs, upstreams } = policy.current();
  const counts = audit.state.counts();
  if (counts === undefined || isUnknown || forgetDeletesAfterMs !== undefined) return [];
  // An edge's deletes are its hub's, so the advice belongs there.
  if (upstreams.some(isHub)) return [];
  const advice = adviseForgetting(counts);
  return advice === undefined ? [] : [advice];
}
