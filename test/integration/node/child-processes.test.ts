/** A program that inherits a client's socket keeps that connection open until it exits, and could read from it. */
import { readFile, writeFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { describe, expect, test } from "vitest";
import { CredentialHelper } from "../../../nodes/platform/registry-client/auth/credential-helper.ts";
import { Trivy } from "../../../nodes/platform/scanner/trivy.ts";
import { narrowListener } from "../../support/clients/narrow-socket.ts";
import { RawConnection, requestHead } from "../../support/clients/raw-http.ts";
import { RegistryClient } from "../../support/clients/registry-client.ts";
import { EMPTY, image, layer } from "../../support/fixtures/oci-fixtures.ts";
import { needs } from "../../support/runner/requirements.ts";
import { startConfiguredNode } from "../../support/servers/configured-node.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";
import { configureTls, registerTlsPort } from "../../support/transport.ts";

const LAYER = layer("inherited", 24 * 1024 * 1024);
const PROGRAM = "docker-credential-listing";
const signal = new AbortController().signal;

/** Each runs `PROGRAM` in `folder` as the node would, and fails because that prints nothing. */
const CALLERS = {
  "the scanner": async (folder: string) => {
    const trivy = await Trivy.open({ command: join(folder, PROGRAM) }, folder, { log: () => undefined });
    await trivy.scanSbom(Buffer.from("{}"), signal);
  },
  "a credential helper": async (folder: string) => {
    const environment = { PATH: `${folder}${delimiter}${process.env["PATH"]}` };
    await new CredentialHelper("listing", { environment, signal }).get("registry.example.com");
  },
};

describe.for(["a TLS thread", "sendfile"])("while %s sends a layer,", needs("linux"), (sender) => {
  test.for(Object.entries(CALLERS))("%s inherits no socket", async ([, call]) => {
    await using stack = new AsyncDisposableStack();
    const { path: folder, remove } = await temporaryFolder();
    stack.defer(remove);
    const listing = join(folder, "descriptors");
    await writeFile(join(folder, PROGRAM), `#!/bin/sh\nls -l /proc/self/fd > "${listing}"\n`, { mode: 0o755 });
    const tls = sender === "sendfile" ? undefined : await configureTls(folder, 1);
    const { port } = stack.use(await startConfiguredNode({ data: join(folder, "data"), ...tls })).client;
    if (tls !== undefined) stack.use(registerTlsPort(port));
    const client = new RegistryClient("127.0.0.1", port);
    stack.defer(() => client.close());
    await client.pushManifest("app", "v1", image({ layers: [LAYER] }), [EMPTY, LAYER]);
    narrowListener(port, 64 * 1024);
    const download = stack.use(await RawConnection.open(port));
    await download.write(requestHead("GET", `/v2/app/blobs/${LAYER.digest}`));
    await download.bodyStart(2 * 1024 * 1024);

    await expect(call(folder)).rejects.toThrow();

    // Node connects a child's standard input and error by sockets too.
    const sockets = (await readFile(listing, "utf8")).match(/\d+(?= -> socket:)/g);
    expect(sockets).toEqual(["0", "2"]);
  });
});
