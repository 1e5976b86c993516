/** The network of these tests is in memory. It has no means to open a socket, whatever the code under test asks of it. */
import { createServer, type OutgoingHttpHeaders } from "node:http";
import { isIP } from "node:net";
import { duplexPair } from "node:stream";
import { expect, test } from "vitest";
import { isLinkLocal } from "../../../nodes/platform/outbound/link-local.ts";
import { Dialer, type Network } from "../../../nodes/platform/upstreams/dialer.ts";
import { hostnameOf } from "../../../shared/host-port.ts";
import { startScriptedServer } from "../../support/servers/scripted-server.ts";
import { portTo } from "./http-port.ts";

const PUBLIC = "192.0.2.1";
const REFUSED = "is a link-local address, which is never dialled";
const ADDRESSES: Readonly<Record<string, readonly string[]>> = {
  "inner.test": ["169.254.7.7", "fe80::7%eth0"],
  "mixed.test": ["::ffff:169.254.7.7", PUBLIC],
};

/** Every address gives the same answer. */
function networkAnswering(
  status: number,
  headers: OutgoingHttpHeaders = {},
): Network & { readonly reached: Set<string> } {
  const reached = new Set<string>();
  const server = createServer((_, response) => void response.writeHead(status, headers).end());
  return {
    reached,
    lookup: (name, _, done) =>
      done(
        null,
        (ADDRESSES[name] ?? [PUBLIC]).map((address) => ({ address, family: isIP(address) })),
      ),
    connector:
      (resolve) =>
      ({ hostname, protocol }, done) => {
        const connect = (address: string): void => {
          reached.add(`${protocol}//${address}`);
          const [near, far] = duplexPair();
          server.emit("connection", far);
          // undici's types ask for a socket, but any stream will do.
          queueMicrotask(() => void Reflect.apply(done, undefined, [null, near]));
        };
        if (isIP(hostname) !== 0) return connect(hostname);
        resolve(hostname, {}, (error, address) => {
          if (error !== null) queueMicrotask(() => done(error, null));
          else if (typeof address === "string") connect(address);
        });
      },
  };
}

test("a link-local address is known in every spelling", () => {
  const local = [
    "169.254.7.7 169.254.7.7. 0xa9fe0707 2851997447 0251.0376.7.7 169.254.1799 %31%36%39.254.7.7 [FE80::7] [febf::7]",
    "[::ffff:169.254.7.7] [::169.254.7.7] [::ffff:0:a9fe:707] [64:ff9b::169.254.7.7] [2002:a9fe:707::]",
    "[fd00:ec2::7] [fd20:ce::254]",
  ].flatMap((line) => line.split(" "));
  const others = ["169.255.0.1", "10.0.0.1", "127.0.0.1", "[::1]", "[fd00::1]", "[64:ff9b::192.0.2.1]", "a.test"];

  expect([...local, ...others].filter((host) => isLinkLocal(hostnameOf(new URL(`http://${host}`))))).toEqual(local);
});

test.for(["0xa9fe0707", "[fe80::7]", "inner.test"])(
  "%s is not dialled as upstream, redirect or token service",
  async (host) => {
    const url = `http://${host}`;
    const direct = networkAnswering(404);
    await expect(portTo(url, { network: direct }).resolve()).rejects.toThrow(REFUSED);
    expect([...direct.reached]).toEqual([]);

    for (const network of [
      networkAnswering(307, { location: url }),
      networkAnswering(401, { "www-authenticate": `Bearer realm="${url}"` }),
    ]) {
      await expect(portTo("http://upstream.test", { network }).resolve()).rejects.toThrow(REFUSED);
      expect([...network.reached]).toEqual([`http://${PUBLIC}`]);
    }
  },
);

test("of a name's addresses only the others are dialled", async () => {
  const network = networkAnswering(404);

  await portTo("http://mixed.test", { network }).resolve();

  expect([...network.reached]).toEqual([`http://${PUBLIC}`]);
});

test("a proxy is not asked for a link-local address either", () => {
  const dialer = new Dialer(networkAnswering(404));

  expect(() => dialer.dispatcherFor(new URL("http://169.254.7.7"), new URL("http://127.0.0.1"))).toThrow(REFUSED);
});

test("an upstream with TLS cannot name a token service without", async () => {
  const network = networkAnswering(401, { "www-authenticate": 'Bearer realm="http://upstream.test/token"' });

  await expect(portTo("https://upstream.test", { network }).resolve()).rejects.toThrow("without encryption");
  expect([...network.reached]).toEqual([`https://${PUBLIC}`]);
});

test("the node's proxy variables apply", async () => {
  await using proxy = await startScriptedServer(() => ({ status: 404 }));
  const tunnels: unknown[] = [];
  proxy.server.on("connect", ({ url }, socket) => {
    tunnels.push(url);
    socket.end("HTTP/1.1 403 Forbidden\r\n\r\n");
  });
  const options = { network: networkAnswering(404), environment: { HTTPS_PROXY: proxy.host } };

  await expect(portTo("https://upstream.test", options).resolve()).rejects.toMatchObject({ kind: "unreachable" });
  expect(tunnels).toEqual(["upstream.test:443"]);
});
