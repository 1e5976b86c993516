import { wallMsOf } from "../../../shared/crdt/hlc.ts";
import { latestFirst, targetOf, type Version } from "../../../shared/crdt/register.ts";
import type { TagName } from "../../../shared/oci/reference.ts";
import { expectKnown, type PolicyView } from "../../../shared/policy/policy.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";

const ACTOR = "repair: immutable tag";
const PAGE = 100;

type Deps = {
  readonly metadata: Metadata;
  readonly policy: Pick<PolicyView, "current">;
  readonly telemetry: Pick<Telemetry, "log">;
};

/**
 * Writes back the cluster's image wherever a write that this node accepted since `sinceMs` has won an immutable tag.
 * The image that loses stays, without the tag.
 * @throws {RegistryError} `UNAVAILABLE` while the node makes no changes, or cannot read the policy.
 */
export async function restoreImmutableTags(deps: Deps, sinceMs: number): Promise<void> {
  const { metadata, policy } = deps;
  let after: string | undefined;
  for (;;) {
    const conflicts = await metadata.reader.conflicts({ limit: PAGE, ...(after === undefined ? {} : { after }) });
    for (const { repo, tag } of conflicts) {
      expectKnown(policy.current());
      if (firstMatch(policy.current().immutable, repo, tag) !== undefined) await restore(deps, { repo, tag }, sinceMs);
      after = `${repo}:${tag}`;
    }
    if (conflicts.length < PAGE) return;
  }
}

async function restore({ metadata, telemetry }: Deps, { repo, tag }: TagName, sinceMs: number): Promise<void> {
  const { node, origin } = metadata.self;
  // A lost disk may have written under the same name, and this one under several origins.
  const isOwn = ({ dot, author, hlc }: Version): boolean =>
    dot.origin === origin || (author.node === node && wallMsOf(hlc) >= sinceMs);
  const key = { kind: "tag", repo, tag } as const;
  const { result } = await metadata.transact(ACTOR, async (transaction) => {
    const versions = latestFirst(await transaction.register(key));
    const [accepted, digest] = [targetOf(versions[0]), targetOf(versions.find((version) => !isOwn(version)))];
    if (digest === undefined || digest === accepted) return undefined;
    await transaction.useReserve();
    await transaction.set(key, { kind: "tag", digest }, undefined, true);
    return { digest, accepted };
  });
  if (result === undefined) return;
  const fields = { repository: repo, tag, ...result };
  telemetry.log("warn", "restored an immutable tag that was changed here before the first catch-up", fields);
}
