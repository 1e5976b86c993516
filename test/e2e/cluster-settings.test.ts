/** One pipeline sets the logins, a webhook and an upstream's password of three regions, while one of them is cut off. */
import { expect, onTestFinished, test } from "vitest";

import { startLab } from "../../cluster-sim/lab/lab.ts";
import { basic } from "../integration/accounts/secured-node.ts";
import { CLIENT_SECRET } from "../integration/accounts/sso-provider.ts";
import { refusal } from "../support/servers/vendor-profiles.ts";
import { VENDOR_AUTH } from "../support/servers/vendor-registry.ts";
import { temporaryFolder } from "../support/temporary-folder.ts";
import { startHttpUpstream } from "../support/upstreams/http-upstream.ts";
import { PATIENCE_MS } from "./cluster-setup.ts";
import { loginStatuses, SIGNING_KEY, startOutsideServices } from "./outside-services.ts";

const POLL = { timeout: PATIENCE_MS, interval: 500 };
const ADMITTED = [200, 200, 200];
const REFUSED = [401, 401, 401];

test("every region obeys the applied files, also one that was cut off meanwhile, and no node restarts", async () => {
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const outside = await startOutsideServices(path);
  const { issuer, provider, adminPasswordFile, meridian, signOn, ruleFor } = outside;
  await using upstream = await startHttpUpstream({ isPublic: false });
  const lab = await startLab({ configuration: { insecure: true, auth: { adminPasswordFile } } });
  onTestFinished(async () => await lab.stop());
  const [eu, ap] = [lab.node("eu").registry, lab.node("ap").registry];
  const hosts = lab.nodes.map(({ registry }) => registry);
  const processes = lab.nodes.map(({ pid }) => pid());
  provider.register(...hosts.map((host) => `http://${host}`));
  const pipeline = async (line: string, input: string | object) =>
    await meridian("admin", eu, line, typeof input === "string" ? input : JSON.stringify(input));
  const expectEverywhere = async (authorization: string, statuses: readonly number[]) =>
    await expect.poll(async () => await loginStatuses(hosts, authorization), POLL).toEqual(statuses);
  const job = async (ref: string) => basic("job", await issuer.token({ ref }));
  const access = (name: string, groups: string) => ({
    name: "platform",
    oidc: [{ ...ruleFor(name), grants: [{ allow: ["pull", "push"], match: "ci/{ref}" }] }],
    sso: {
      issuer: provider.config.issuer,
      clientId: provider.config.clientId,
      clientSecret: "sso-client",
      require: { groups },
    },
  });
  const upstreams = [{ prefix: "up", url: upstream.url, credentialsSecret: "up-login" }];
  const pullThrough = async (host: string, tag: string) => {
    upstream.publish("app", tag);
    return await meridian("admin", host, `pull HOST/up/app:${tag} oci:${path}/${tag}`);
  };

  await expect.poll(async () => await meridian("admin", eu, "status"), POLL).toContain("3 of 3 nodes reachable");
  await pipeline("secret set sso-client", CLIENT_SECRET);
  await pipeline("secret set up-login", atob(VENDOR_AUTH));
  await pipeline("access apply - --yes", access("old", "staff"));
  await pipeline("policy apply - --yes", { upstreams });
  await expectEverywhere(await job("old"), ADMITTED);
  await expect.poll(async () => await pullThrough(ap, "before"), POLL).toContain("sha256:");
  await meridian("old", ap, "login -u job --password-stdin", await issuer.token({ ref: "old" }));
  const alice = `Bearer ${await signOn("alice", ap)}`;

  for (const region of ["eu", "us"]) await lab.cut("ap", region);
  const rotated = basic("ci", "rotated");
  upstream.fault = ({ headers }) => {
    if (headers.authorization === `Basic ${VENDOR_AUTH}`) return refusal(401, "UNAUTHORIZED");
    if (headers.authorization === rotated) headers.authorization = `Basic ${VENDOR_AUTH}`;
    return undefined;
  };
  await pipeline("secret set up-login", "ci:rotated");
  await pipeline("secret set deploy-key", SIGNING_KEY);
  await pipeline("access apply - --yes", access("new", "engineering"));
  const webhooks = [{ name: "deploy", url: outside.receiverUrl, signingSecret: "deploy-key", match: "ci/**" }];
  await pipeline("policy apply - --yes", { upstreams, webhooks });
  const bob = `Bearer ${await signOn("bob", ap)}`;
  await meridian("old", ap, "push sample:hello HOST/ci/old:cut-off");
  expect(await loginStatuses([eu, ap], await job("old"))).toEqual([401, 200]);
  await lab.heal();

  await expectEverywhere(await job("old"), REFUSED);
  await expect(meridian("old", ap, "push sample:hello HOST/ci/old:late")).rejects.toThrow("refused the");
  await expectEverywhere(await job("new"), ADMITTED);
  await expectEverywhere(bob, REFUSED);
  await expectEverywhere(alice, ADMITTED);
  for (const [at, host] of hosts.entries()) {
    await expect(signOn("bob", host)).rejects.toThrow("403");
    await signOn("alice", host);
    await meridian("new", host, "login -u job --password-stdin", await issuer.token({ ref: "new" }));
    await meridian("new", host, `push sample:hello HOST/ci/new:v${at}`);
    await expect(meridian("new", host, "push sample:hello HOST/ci/old:v1")).rejects.toThrow("DENIED");
    await expect.poll(async () => await pullThrough(host, `after-${at}`), POLL).toContain("sha256:");
  }
  const pushed = ["ci/old:cut-off", ...hosts.map((_, at) => `ci/new:v${at}`)];
  await expect.poll(() => [...outside.announced], POLL).toEqual(expect.arrayContaining(pushed));
  expect(lab.nodes.map(({ pid }) => pid())).toEqual(processes);
}, 600_000);
