import { once } from "node:events";
import { createServer } from "node:http";
import { expect, onTestFinished, test, vi } from "vitest";

import { HttpClient } from "../../../nodes/platform/outbound/http-client.ts";
import { createWebhookSender } from "../../../nodes/platform/outbound/webhook-sender.ts";
import { invariant } from "../../../shared/invariant.ts";
import { USER_AGENT } from "../../../shared/version.ts";
import { startSecuredNode } from "../accounts/secured-node.ts";

const signal = new AbortController().signal;
const FOLLOW = { redirect: "follow", signal } as const;

/** Serves as a proxy too, which answers by itself and opens no tunnel. */
async function startServer(location?: string) {
  const seen: string[] = [];
  const agents: (string | undefined)[] = [];
  const server = createServer(({ method = "", url = "", headers }, response) => {
    agents.push(headers["user-agent"]);
    seen.push(`${method} ${url}`);
    if (location !== undefined) response.writeHead(302, { location });
    response.end("hello");
  });
  server.on("connect", ({ url = "", headers }, socket) => {
    agents.push(headers["user-agent"]);
    seen.push(`CONNECT ${url}`);
    socket.end("HTTP/1.1 403 Forbidden\r\n\r\n");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const address = server.address();
  invariant(typeof address === "object" && address !== null, "a listening server has a port");
  return { url: `http://127.0.0.1:${address.port}`, seen, agents };
}

test("a server is reached through the proxy, but one on loopback directly, also after a redirect", async () => {
  const local = await startServer();
  const proxy = await startServer(`${local.url}/moved`);
  const client = new HttpClient({ HTTP_PROXY: proxy.url });

  expect(await client.fetch("http://trivy.invalid/version", FOLLOW)).toEqual({
    status: 200,
    headers: expect.objectContaining({ date: expect.any(String) }),
    body: new TextEncoder().encode("hello"),
  });
  expect(await client.post(`${local.url}/hook`, { headers: {}, body: "{}" }, signal)).toEqual({ status: 200 });
  expect([proxy.seen, local.seen]).toEqual([["GET http://trivy.invalid/version"], ["GET /moved", "POST /hook"]]);
});

test("a library's request and a CONNECT carry the node's User-Agent", async () => {
  const server = await startServer();
  const client = new HttpClient({ HTTPS_PROXY: server.url });

  await client.fetch(server.url, { ...FOLLOW, headers: { "user-agent": "openid-client" } });
  await expect(client.fetch("https://issuer.invalid/", FOLLOW)).rejects.toThrow("fetch failed");

  expect(server.agents).toEqual([USER_AGENT, USER_AGENT]);
});

test("an OIDC issuer is reached through the proxy", async () => {
  const proxy = await startServer();
  const oidc = { issuer: "https://issuer.invalid", audience: "registry", claims: { sub: "job" }, name: "job" };
  vi.stubEnv("HTTPS_PROXY", proxy.url).stubEnv("https_proxy", proxy.url);
  onTestFinished(() => void vi.unstubAllEnvs());

  await using node = await startSecuredNode({ auth: { oidc: [oidc] } });

  await expect.poll(() => node.logged.join()).toContain("cannot get the keys");
  expect(new Set(proxy.seen)).toEqual(new Set(["CONNECT issuer.invalid:443"]));
});

test("a variable that names no proxy fails the request, without showing its value", async () => {
  const client = new HttpClient({ HTTPS_PROXY: "ftp://me:secret@127.0.0.1" });

  await expect(client.fetch("https://issuer.invalid", FOLLOW)).rejects.toMatchObject({
    cause: { message: "HTTPS_PROXY is not the address of a proxy" },
  });
});

test("webhooks to https use `http_proxy` if there is no other, and prefer it to `HTTP_PROXY`", async () => {
  const [proxy, other] = [await startServer(), await startServer()];
  const send = createWebhookSender({ http_proxy: proxy.url, HTTP_PROXY: other.url });

  const message = { id: "1", body: "{}", contentType: "text/plain", signingKeys: [], authorization: undefined };
  await expect(send({ url: "https://hooks.invalid", ...message }, signal)).rejects.toThrow("403");
  expect([proxy.seen, other.seen]).toEqual([["CONNECT hooks.invalid:443"], []]);
});
