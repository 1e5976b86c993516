import { expect, test } from "vitest";

import { parsePolicy } from "../../../../shared/policy/policy.ts";
import { policyChanges } from "../../../../shared/policy/policy-changes.ts";
import { policyWarnings } from "../../../../shared/policy/policy-warnings.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { removedProtections } from "../../../../shared/policy/removed-protections.ts";

const HOOK = { name: "a", url: "https://a.test/hidden" };

test.each([
  [[{ name: "a" }], "needs either url or urlSecret"],
  [[{ ...HOOK, urlSecret: "b" }], "needs either url or urlSecret"],
  [[HOOK, HOOK], "is the name of an earlier webhook"],
  [[{ ...HOOK, previousSigningSecret: "b" }], "needs signingSecret"],
  [[{ name: "a", url: "https://me:hidden@a.test/" }], "without a user name or password"],
  [[{ name: "a", urlSecret: HOOK.url }], "must be the name of a secret"],
])("%j is refused without quoting a URL", (webhooks, message) => {
  const read = readPolicy(JSON.stringify({ webhooks }), []);

  expect(read).toMatchObject({ mistakes: [{ message: expect.stringContaining(message) }] });
  expect(JSON.stringify(read)).not.toContain("hidden");
});

test("the plan pairs webhooks by name, names a removed one, and warns of a URL that may be a secret", () => {
  const before = parsePolicy({ webhooks: [{ ...HOOK, name: "b" }, HOOK] });
  const after = parsePolicy({ webhooks: [{ ...HOOK, format: "slack" }] });

  expect(policyChanges(before.document, after.document)).toMatchObject([
    { kind: "changed", rule: { name: "a" }, keys: [{ key: "format" }] },
    { kind: "removed", rule: { name: "b" } },
  ]);
  expect(removedProtections(before, after, [])).toMatchObject([{ message: expect.stringMatching(/^webhook b: /) }]);
  expect([before, after].map(policyWarnings)).toMatchObject([[], [{ message: expect.stringContaining("urlSecret") }]]);
});
