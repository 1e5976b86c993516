import { afterAll, expect, test } from "vitest";
import { requestWith } from "../../support/fixtures/certificates.ts";
import { type SecuredNode, startSecuredNode } from "./secured-node.ts";

const node = await startSecuredNode({ config: { trustedProxies: ["127.0.0.1"] } });
afterAll(node.stop);

const proxied = (host: string) => ({ host: "inner:5000", "x-forwarded-host": host, "x-forwarded-proto": "https" });

async function realmFor(at: SecuredNode, host: string): Promise<string | undefined> {
  return await realmWith(at, proxied(host));
}

async function realmWith({ registry }: SecuredNode, sent: Record<string, string>): Promise<string | undefined> {
  const { headers } = await requestWith({}, `http://${registry}/v2/`, { headers: sent });
  return /realm="([^"]*)"/.exec(String(headers["www-authenticate"]))?.[1];
}

async function postFrom({ admin }: SecuredNode, origin: string, host: string): Promise<number> {
  return (await admin.post("/api/v1/access/rotate-key", { headers: { ...proxied(host), origin } })).status;
}

test.each([
  ["outer.test", "outer.test"],
  ["Outer.test:8443 , middle.test", "outer.test:8443"],
  ["[2001:db8::1]", "[2001:db8::1]"],
  ["[2001:db8::1]:8443", "[2001:db8::1]:8443"],
  ["inner:8443", "inner:8443"],
  ...["inner", "", "https://outer.test", "outer.test/path", "me@outer.test", 'a"b', "outer.test:99999", "::1"].map(
    (odd) => [odd, "inner:5000"],
  ),
])("a trusted proxy's X-Forwarded-Host %j sends clients to %s", async (forwarded, host) => {
  expect(await realmFor(node, forwarded)).toBe(`https://${host}/token`);
});

test("it also decides ollama's locations, the welcome text, and which pages are the node's own", async () => {
  const headers = { ...proxied("outer.test"), "user-agent": "ollama/1" };

  expect((await node.admin.post("/v2/app/blobs/uploads/", { headers })).headers["location"]).toMatch(
    "https://outer.test/v2/app/",
  );
  expect((await node.client.get("/", headers)).body.toString()).toContain(" outer.test/hello:v1");
  expect(await postFrom(node, "https://outer.test", "outer.test:443")).toBe(200);
  expect(await postFrom(node, "https://outer.test:8443", "outer.test")).toBe(403);
  expect(await postFrom(node, "http://inner:5000", "outer.test")).toBe(403);
});

test("X-Forwarded-Host of anybody else is ignored", async () => {
  await using other = await startSecuredNode({ config: { trustedProxies: ["10.0.0.0/8"] } });

  expect(await realmFor(other, "outer.test")).toBe("http://inner:5000/token");
  expect(await postFrom(other, "https://outer.test", "outer.test")).toBe(403);
});

test.for([[["127.0.0.1"]], [[]]])(
  "a host that is advertised with https never gets an http realm, with the trusted proxies %j",
  async ([trustedProxies]) => {
    const advertise = { registry: "https://eu.test:8443", shared: "https://registry.test" };
    await using other = await startSecuredNode({ config: { advertise, trustedProxies } });
    const realm = async (headers: Record<string, string>) => await realmWith(other, headers);

    expect(await realm({ host: "eu.test:8443" })).toBe("https://eu.test:8443/token");
    expect(await realm({ host: "eu.test" })).toBe("https://eu.test:8443/token");
    expect(await realm({ host: "Registry.test:443" })).toBe("https://registry.test/token");
    expect(await realm({ host: "registry.test", "x-forwarded-proto": "http" })).toBe("https://registry.test/token");
    expect(await realm({ host: "eu.test:5000" })).toBe("http://eu.test:5000/token");
  },
);
