import { type Static, Type } from "typebox";
import { AccessOutcomeSchema } from "./access-outcome.ts";
import { defineEndpoints } from "./endpoint.ts";
import { NO_EXTRA_KEYS } from "./fields.ts";

/**
 * The `detail.kind` of an error that affects only one login attempt or flow, so that another may still work. An error
 * that rejects the user or their claims has no `kind`.
 */
export const FLOW_REFUSAL = "flow";

const FLOW = Type.String({ description: "The state of this login, encrypted. Keep it secret, and send it back." });
const NAME = Type.String({ description: "Name of the person." });
const WARNING = Type.Optional(Type.String({ description: "Why the user's groups may be incomplete." }));
const PERSON = { name: NAME, expires: Type.String(), warning: WARNING };

const SsoEnabledSchema = Type.Object({
  offered: Type.Boolean({ description: "Whether single sign-on is turned on." }),
});

const StartBrowserSchema = Type.Object(
  {
    origin: Type.String({ description: "The console's address; one of `sso.consoleUrls`." }),
    scopeChoice: Type.Optional(
      Type.Integer({
        minimum: 0,
        description: "Selects a smaller set of OIDC scopes. Taken from the `detail` of the previous attempt's error.",
      }),
    ),
  },
  NO_EXTRA_KEYS,
);
const BrowserFlowSchema = Type.Object({ flow: FLOW, url: Type.String({ description: "The provider's login page." }) });
export type BrowserFlowJson = Static<typeof BrowserFlowSchema>;
const FinishBrowserSchema = Type.Object(
  { flow: FLOW, url: Type.String({ description: "The address to which the browser has returned, with its query." }) },
  NO_EXTRA_KEYS,
);
const BrowserLoginSchema = Type.Object({ ...PERSON, token: Type.String({ description: "A bearer token." }) });
export type BrowserLoginJson = Static<typeof BrowserLoginSchema>;

const NewPasswordSchema = Type.Object(
  {
    ...FinishBrowserSchema.properties,
    label: Type.String({ minLength: 1, maxLength: 64, description: "Names the device or tool." }),
  },
  NO_EXTRA_KEYS,
);
const PasswordSchema = Type.Object({ ...PERSON, password: Type.String() });
export type PasswordJson = Static<typeof PasswordSchema>;

const StartTerminalSchema = Type.Object(
  { origin: Type.String({ description: "The address at which to confirm, if it is one of `sso.consoleUrls`." }) },
  NO_EXTRA_KEYS,
);
const CodeSchema = Type.Object(
  {
    request: Type.String({ description: "The login request, from the URL that the CLI prints." }),
    code: Type.String({ description: "The confirmation code, as the user typed it." }),
  },
  NO_EXTRA_KEYS,
);
export type CodeJson = Static<typeof CodeSchema>;
const CheckedCodeSchema = Type.Object({ expires: Type.String() });
const ConfirmCodeSchema = Type.Object({ ...FinishBrowserSchema.properties, ...CodeSchema.properties }, NO_EXTRA_KEYS);
const ConfirmedSchema = Type.Object({ name: NAME, warning: WARNING });
export type ConfirmedJson = Static<typeof ConfirmedSchema>;

const DeviceFlowSchema = Type.Object({
  flow: FLOW,
  url: Type.String({ description: "The page at which the person enters or confirms the code." }),
  userCode: Type.String(),
  intervalMs: Type.Number({ description: "The pause between two polls." }),
  expiresInMs: Type.Number(),
});
export type DeviceFlowJson = Static<typeof DeviceFlowSchema>;
const PollDeviceSchema = Type.Object({ flow: FLOW }, NO_EXTRA_KEYS);
const DevicePolledSchema = Type.Object({
  login: Type.Optional(
    Type.Object(PasswordSchema.properties, { description: "Absent until the person has confirmed." }),
  ),
  slowDown: Type.Optional(Type.Boolean({ description: "Whether to add 5 s to the pause between polls." })),
});
export type DevicePolledJson = Static<typeof DevicePolledSchema>;

const LogOutSchema = Type.Object(
  { secret: Type.String({ description: "The login's password or token." }) },
  NO_EXTRA_KEYS,
);
const LoggedOutSchema = Type.Object({
  revoked: Type.Boolean({ description: "False if the login was invalid." }),
  ...AccessOutcomeSchema.properties,
});

const LoginsSchema = Type.Object({
  logins: Type.Array(
    Type.Object({
      id: Type.String(),
      label: Type.Optional(Type.String({ description: "Names the device or tool that uses the login." })),
      started: Type.String(),
      expires: Type.String(),
      current: Type.Boolean({ description: "Whether this request was made with it." }),
    }),
  ),
});

export const SSO_API = defineEndpoints("sso", {
  offer: { method: "GET", path: "/sso", response: SsoEnabledSchema },
  startBrowser: { method: "POST", path: "/sso/browser", body: StartBrowserSchema, response: BrowserFlowSchema },
  finishBrowser: {
    method: "POST",
    path: "/sso/browser/finish",
    body: FinishBrowserSchema,
    response: BrowserLoginSchema,
  },
  newPassword: { method: "POST", path: "/sso/browser/password", body: NewPasswordSchema, response: PasswordSchema },
  startTerminal: { method: "POST", path: "/sso/terminal", body: StartTerminalSchema, response: DeviceFlowSchema },
  checkCode: { method: "POST", path: "/sso/terminal/check", body: CodeSchema, response: CheckedCodeSchema },
  confirmCode: { method: "POST", path: "/sso/terminal/confirm", body: ConfirmCodeSchema, response: ConfirmedSchema },
  pollTerminal: { method: "POST", path: "/sso/terminal/poll", body: PollDeviceSchema, response: DevicePolledSchema },
  startDevice: { method: "POST", path: "/sso/device", response: DeviceFlowSchema },
  pollDevice: { method: "POST", path: "/sso/device/poll", body: PollDeviceSchema, response: DevicePolledSchema },
  logOut: { method: "POST", path: "/sso/logout", body: LogOutSchema, response: LoggedOutSchema },
  logins: { method: "GET", path: "/logins", response: LoginsSchema },
  revokeLogin: { method: "DELETE", path: "/logins/<id>", response: LoggedOutSchema },
});
