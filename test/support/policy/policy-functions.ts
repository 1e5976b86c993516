/** Every function of a whole policy that a node or the command line computes without yielding to the event loop. */
import { parseRegion } from "../../../shared/cluster/identity.ts";
import { REPOSITORY_NAME_LENGTH_MAX, TAG_LENGTH_MAX } from "../../../shared/limits.ts";
import { parseRepositoryName, parseTag } from "../../../shared/oci/reference.ts";
import { explainPolicy } from "../../../shared/policy/explain.ts";
import { fingerprintOf } from "../../../shared/policy/fingerprint.ts";
import { limitWarnings } from "../../../shared/policy/limit-checks.ts";
import { describeChange } from "../../../shared/policy/plan-text.ts";
import { mergeConflicting, type Policy } from "../../../shared/policy/policy.ts";
import { policyChanges } from "../../../shared/policy/policy-changes.ts";
import { policyWarnings } from "../../../shared/policy/policy-warnings.ts";
import { readPolicyInSteps } from "../../../shared/policy/read-policy.ts";
import { regionWarnings } from "../../../shared/policy/region-checks.ts";
import { releaseRules } from "../../../shared/policy/release-rules.ts";
import { removedProtections } from "../../../shared/policy/removed-protections.ts";
import { firstMatch } from "../../../shared/policy/rule.ts";
import { unmetConcerns, unsatisfiableRules, writeConcernLost } from "../../../shared/policy/unsatisfiable-rules.ts";
import { gatesLosingScanner } from "../../../shared/policy/unscannable-gates.ts";
import { wholeImages } from "../../../shared/policy/whole-images.ts";

/** Measured together, because measuring takes longer than most steps. */
const READ_STEPS = 25;

export type PolicyEdit = { readonly before: string; readonly after: string; readonly regionCount: number };

/** Runs each function through `measure`, for an edit and for the conflict of both editions. */
export function runPolicyFunctions(
  edit: PolicyEdit,
  measure: <Result>(name: string, run: () => Result) => Result,
): void {
  const regions = Array.from({ length: edit.regionCount }, (_, at) => parseRegion(`r${at}`));
  const read = (text: string): Policy => {
    const steps = readPolicyInSteps(text, regions);
    for (;;) {
      const step = measure("read", () => {
        let last = steps.next();
        for (let count = 1; count < READ_STEPS && last.done !== true; count += 1) last = steps.next();
        return last;
      });
      if (step.done !== true) continue;
      if (step.value.kind === "valid") return step.value.value;
      throw new Error(`the policy is invalid: ${step.value.mistakes[0]?.message}`);
    }
  };
  const [before, after] = [read(edit.before), read(edit.after)];
  const policy = measure("merge", () => mergeConflicting(before, [after]));
  const others = regions.slice(1);

  measure("warnings", () => [
    policyWarnings(before),
    regionWarnings(before, regions),
    limitWarnings(before, undefined),
  ]);
  measure("changes", () => policyChanges(before.document, after.document).map(describeChange));
  measure("removed protections", () => removedProtections(before, after, regions));
  measure("releases", () => releaseRules(policy, regions));
  measure("whole images", () => wholeImages(policy, regions, others));
  measure("unsatisfiable rules", () => unsatisfiableRules(policy, others));
  measure("unmet concerns", () => unmetConcerns(policy, regions, others));
  measure("leave", () => writeConcernLost(policy, regions, others));
  measure("lost scanners", () => gatesLosingScanner(policy, regions, others));

  const { replication, neverRules, immutable, retention, security, upstreams, exports } = policy;
  const fingerprint = () =>
    fingerprintOf(replication, neverRules, immutable, retention, ...security, upstreams, exports);
  measure("first fingerprint", fingerprint);
  measure("later fingerprint", fingerprint);

  const lookUp = (letter: string) => () => {
    const repo = parseRepositoryName(letter.padStart(REPOSITORY_NAME_LENGTH_MAX, "a"));
    const tag = parseTag(letter.padStart(TAG_LENGTH_MAX, "a"));
    const isKept = retention[0]?.keep?.tags.some((glob) => glob.matches(tag));
    return [explainPolicy(policy, repo, tag, regions), isKept, firstMatch(upstreams[0]?.follow ?? [], repo, tag)];
  };
  measure("first lookup", lookUp("y"));
  measure("later lookup", lookUp("z"));
}
