/** A CI system, a sign-on provider and a webhook's receiver on loopback, and the commands with which people use a cluster. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Webhook } from "standardwebhooks";
import { onTestFinished } from "vitest";

import type { EventData } from "../../shared/api/events.ts";
import { AUDIENCE, type Issuer, startIssuer } from "../integration/accounts/issuer.ts";
import { ADMIN_PASSWORD } from "../integration/accounts/secured-node.ts";
import { SsoProvider } from "../integration/accounts/sso-provider.ts";
import { type } from "../support/clients/cli-session.ts";
import { startScriptedServer } from "../support/servers/scripted-server.ts";

export const SIGNING_KEY = "the key of the receiver";

type OutsideServices = {
  readonly issuer: Issuer;
  readonly provider: SsoProvider;
  readonly adminPasswordFile: string;
  readonly receiverUrl: string;
  /** The images, as `REPOSITORY:TAG`, of the correctly signed events that the receiver has taken. */
  readonly announced: ReadonlySet<string>;
  /** While it is on, the receiver takes nothing. */
  readonly outage: { isOn: boolean };
  /** Each `who` has a login of its own. `HOST` in the line stands for `host`. @throws unless the command succeeds. */
  readonly meridian: (who: string, host: string, line: string, input?: string) => Promise<string>;
  /** Logs in as the console does, and returns the session's token. @throws with the node's refusal. */
  readonly signOn: (subject: string, host: string) => Promise<string>;
  /** An OIDC rule for the jobs whose `ref` is its name. */
  readonly ruleFor: (name: string) => object;
};

export async function startOutsideServices(folder: string): Promise<OutsideServices> {
  const stack = new AsyncDisposableStack();
  onTestFinished(async () => await stack.disposeAsync());
  const issuer = stack.use(await startIssuer());
  const provider = stack.use(await SsoProvider.start());
  provider.people.set("alice", { email: "alice@example.com", groups: ["staff", "engineering"] });
  provider.people.set("bob", { email: "bob@example.com", groups: ["staff"] });
  const adminPasswordFile = join(folder, "password");
  await writeFile(adminPasswordFile, ADMIN_PASSWORD);

  const announced = new Set<string>();
  const verifier = new Webhook(Buffer.from(SIGNING_KEY), { format: "raw" });
  const outage = { isOn: false };
  const receiver = stack.use(
    await startScriptedServer(({ body, headers }) => {
      if (outage.isOn) return { status: 503 };
      verifier.verify(body, Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)])));
      const { data }: { data: EventData } = JSON.parse(body);
      announced.add(`${data.repository}:${data.tag}`);
      return {};
    }),
  );

  async function meridian(who: string, host: string, line: string, input = ""): Promise<string> {
    const admin = who === "admin" ? { MERIDIAN_USERNAME: who, MERIDIAN_PASSWORD_FILE: adminPasswordFile } : {};
    const environment = { ...admin, MERIDIAN_SERVER: host, DOCKER_CONFIG: join(folder, who) };
    const { exitCode, out, err } = await type(line.replace("HOST", host).split(" "), { environment, input });
    if (exitCode !== 0) throw new Error(`${line} at ${host}: ${out}${err}`);
    return out + err;
  }

  async function signOn(subject: string, host: string): Promise<string> {
    const post = async (path: string, json: object): Promise<Readonly<Record<string, string>>> => {
      const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(json) };
      const response = await fetch(`http://${host}/api/v1/sso/${path}`, request);
      const text = await response.text();
      if (!response.ok) throw new Error(`${response.status} at ${host}: ${text}`);
      const answer: Record<string, string> = JSON.parse(text);
      return answer;
    };
    const { flow, url = "" } = await post("browser", { origin: `http://${host}` });
    const { token = "" } = await post("browser/finish", { flow, url: await provider.logIn(url, subject) });
    return token;
  }

  const ruleFor = (name: string): object => ({ issuer: issuer.url, audience: AUDIENCE, claims: { ref: name }, name });
  const receiverUrl = `http://${receiver.host}/hook`;
  return { issuer, provider, adminPasswordFile, receiverUrl, announced, outage, meridian, signOn, ruleFor };
}

/** Returns the status with which each node answers a request that needs a login. */
export async function loginStatuses(hosts: readonly string[], authorization: string): Promise<readonly number[]> {
  return await Array.fromAsync(hosts, async (host) => {
    const response = await fetch(`http://${host}/v2/`, { headers: { authorization } });
    await response.body?.cancel();
    return response.status;
  });
}
