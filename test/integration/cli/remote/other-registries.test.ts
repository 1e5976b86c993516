/** What the specification allows a registry to do, and what may stand between it and the command line. */
import { writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { retryAfterMs } from "../../../../nodes/platform/outbound/retry-after.ts";
import { proxyFor } from "../../../../nodes/platform/registry-client/http/transport.ts";
import { VERSION } from "../../../../shared/version.ts";
import { type } from "../../../support/clients/cli-session.ts";
import { digestOf } from "../../../support/fixtures/oci-fixtures.ts";
import { CERTIFICATE, serveTls } from "../../../support/fixtures/tls-server.ts";
import { startScriptedServer } from "../../../support/servers/scripted-server.ts";
import { temporaryFolder } from "../../../support/temporary-folder.ts";

test.each([1000, 1500])("all %s tags are listed when full pages have no Link", async (length) => {
  const tags = Array.from({ length }, (_, at) => `v${1000 + at}`);
  await using server = await startScriptedServer(({ url: { searchParams } }) => ({
    json: {
      tags: tags.filter((tag) => tag > (searchParams.get("last") ?? "")).slice(0, Number(searchParams.get("n"))),
    },
  }));

  expect((await type(["tags", `${server.host}/app`])).out).toBe(`${tags.join("\n")}\n`);
  expect(server.received.map(({ headers }) => headers["user-agent"])).toEqual([
    `meridian/${VERSION}`,
    `meridian/${VERSION}`,
  ]);
});

test("a push follows 307 on POST and PUT, with the whole body", async () => {
  await using server = await startScriptedServer(({ method, url, body }) => {
    if (!url.pathname.startsWith("/moved")) {
      return { status: 307, headers: { location: `/moved${url.pathname}${url.search}` } };
    }
    if (method === "PUT") {
      return { status: [null, digestOf(body)].includes(url.searchParams.get("digest")) ? 201 : 400 };
    }
    return method === "POST" ? { status: 202, headers: { location: "/upload" } } : { status: 404 };
  });

  expect(await type(["push", "-q", "sample:hello", `${server.host}/app:1`])).toMatchObject({ exitCode: 0, err: "" });
  expect(server.received.filter(({ url }) => url.pathname === "/moved/upload")).toHaveLength(4);
});

describe("Retry-After", () => {
  test.each([
    ["90", 90_000],
    ["Mon, 01 Jan 2001 00:02:00 GMT", 120_000],
    ["Sun, 31 Dec 2000 00:00:00 GMT", 0],
    ["soon", undefined],
  ])("of %j is %s ms", (value, ms) => {
    expect(retryAfterMs({ header: (name) => (name === "date" ? "Mon, 01 Jan 2001 00:00:00 GMT" : value) })).toBe(ms);
  });

  test("is never shortened: one that is too long to wait for is reported", async () => {
    await using server = await startScriptedServer(() => ({ status: 429, headers: { "retry-after": "3600" } }));

    expect((await type(["tags", `${server.host}/app`])).err).toContain("try again in 1h");
    expect(server.received).toHaveLength(1);
  });

  test("is reported once, however many requests wait", async () => {
    await using server = await startScriptedServer(() => ({ status: 503, headers: { "retry-after": "0" } }));

    expect((await type(["push", "sample:hello", `${server.host}/app:1`])).err.match(/trying again/g)).toHaveLength(1);
  });
});

describe("a proxy", () => {
  test("gets HTTP requests with its own credentials, and tunnels HTTPS, which is still verified", async () => {
    await using proxy = await startScriptedServer(() => ({ json: { tags: ["v1"] } }));
    await using tls = await serveTls();
    proxy.server.on("connect", (_, socket) => {
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      const upstream = connect(Number(tls.url.port), tls.url.hostname).on("error", () => socket.destroy());
      socket
        .on("error", () => upstream.destroy())
        .pipe(upstream)
        .pipe(socket);
    });
    const environment = { http_proxy: `me:pw@${proxy.host}`, HTTPS_PROXY: `http://${proxy.host}` };

    expect((await type(["tags", "http://registry.invalid/app"], { environment })).out).toBe("v1\n");
    expect(proxy.received).toMatchObject([
      { headers: { host: "registry.invalid", "proxy-authorization": `Basic ${btoa("me:pw")}` } },
    ]);
    expect((await type(["tags", "registry.invalid/app"], { environment })).err).toContain(
      `through the proxy ${proxy.host}, is not trusted`,
    );
  });

  test.each([
    ["127.0.0.1:5000", "", false],
    ["a.example", "*", false],
    ["a.b.example", "x, B.example", false],
    ["ab.example", "b.example", true],
    ["b.example", ".b.example", true],
    ["b.example", "b.example:443", false],
    ["b.example:5000", "b.example:443", true],
    ["192.0.2.7", "192.0.2.0/24", false],
    ["198.51.100.7", "192.0.2.0/24,1/99", true],
    ["[2001:db8::1]", "2001:db8::1", false],
  ])("for %s with NO_PROXY=%s is chosen: %s", (host, exceptions, isChosen) => {
    expect(
      proxyFor(new URL(`https://${host}`), { HTTPS_PROXY: "proxy.example", NO_PROXY: exceptions }) !== undefined,
    ).toBe(isChosen);
  });
});

test("--ca-file or MERIDIAN_CA_FILE makes a private authority trusted, and loopback may then be either scheme", async () => {
  await using tls = await serveTls();
  await using plain = await startScriptedServer(() => ({}));
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const file = join(path, "ca.crt");
  await writeFile(file, CERTIFICATE);

  expect(await type(["tags", `${tls.url.origin}/app`])).toMatchObject({
    exitCode: 8,
    err: expect.stringContaining("--ca-file"),
  });
  expect((await type(["whoami", tls.url.host])).err).toContain(`write ${tls.url.origin}`);
  expect((await type(["whoami", tls.url.origin, "--ca-file", file])).out).toBe("anonymous\n");
  for (const host of [tls.url.host, plain.host]) {
    expect((await type(["whoami", host], { environment: { MERIDIAN_CA_FILE: file } })).out).toBe("anonymous\n");
  }
  expect((await type(["whoami", plain.host, "--ca-file", import.meta.filename])).err).toContain("no certificate");
});

test("Ctrl-C ends a command that is still connecting", { timeout: 10_000 }, async () => {
  await using silent = await startScriptedServer(() => ({}));
  const interrupt = new AbortController();
  // The TLS handshake is a malformed request to this server, and gets no response.
  silent.server.on("clientError", () => interrupt.abort());

  expect((await type(["tags", `https://${silent.host}/app`], { signal: interrupt.signal })).exitCode).toBe(130);
});
