/** Says what makes a value unusable for a webhook, without quoting it. */

const AUTHORIZATION_PROBLEMS: readonly (readonly [RegExp, string])[] = [
  [/^$/, "is empty"],
  [/\n/, "has more than one line"],
  [/[^\t -~]/, "has a character that is not printable ASCII"],
  [/^authorization:/i, "must hold the header's value without its name"],
];

export function authorizationProblem(value: string): string | undefined {
  return AUTHORIZATION_PROBLEMS.find(([pattern]) => pattern.test(value))?.[1];
}

/** After `whsec_`, Standard Webhooks has the key in base64. */
export function signingKeyProblem(key: string): string | undefined {
  if (key === "") return "is empty";
  const isValid = !key.startsWith("whsec_") || /^whsec_[A-Za-z0-9+/]{2,}={0,2}$/.test(key);
  return isValid ? undefined : "has no valid base64 after whsec_";
}
