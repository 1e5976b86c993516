/** Apart from the schema in `sso-section.ts`, which the console must not load. */
export const SSO_DEFAULTS = { groupsClaim: "groups", session: "8h" } as const;
