/** Warnings of `policy plan` and `apply` for the `security` section. */
import type { PolicyWarningJson } from "../api/policies.ts";
import type { TrustedIdentity } from "../security/signers.ts";
import type { Policy } from "./policy.ts";
import { formatRule, ruleJson } from "./rule.ts";

const section = "security";
/** GitHub's cloud, with or without an enterprise's name, and GitHub Enterprise Server. */
const GITHUB_ISSUER = /^https:\/\/token\.actions\.|\/_services\/token$/;
const OWNER_AND_NAME = /^(https:\/\/[^/*{]+\/[^/*{]+)\/(?:([^/*{]+)\/)?/;

/**
 * In GitHub Actions the identity is the workflow that signed, which any repository may be able to call. GitLab issues
 * no identity for a pipeline that another project defines, and an e-mail address has no repository.
 */
export function securityWarnings({ security }: Policy): readonly PolicyWarningJson[] {
  return security.flat().flatMap((rule) =>
    (rule.signers?.identities ?? []).filter(acceptsAnyCaller).map(({ identity: { pattern } }) => ({
      section,
      message: `${section} ${formatRule(ruleJson(rule))} accepts any repository that calls a reusable workflow of ${pattern}; add repository: "${repositoryOf(pattern)}" to that entry of signedBy`,
    })),
  );
}

function acceptsAnyCaller({ issuer, identity, repository }: TrustedIdentity): boolean {
  return repository === undefined && (GITHUB_ISSUER.test(issuer) || identity.pattern.includes("/.github/workflows/"));
}

function repositoryOf(identity: string): string {
  const [, owner = "https://github.com/OWNER", name = "*"] = OWNER_AND_NAME.exec(identity) ?? [];
  return `${owner}/${name}`;
}
