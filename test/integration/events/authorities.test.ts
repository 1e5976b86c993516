/** Which client trusts which authorities. Node reads them once, so each case has a process of its own. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { run } from "../../support/deploy/programs.ts";
import { CERTIFICATE, serveTls } from "../../support/fixtures/tls-server.ts";
import { temporaryFolder } from "../../support/temporary-folder.ts";

const ASK_WITH_EACH_CLIENT = `
  import { HttpClient } from "./nodes/platform/outbound/http-client.ts";
  import { Transport } from "./nodes/platform/registry-client/http/transport.ts";
  import { Dialer } from "./nodes/platform/upstreams/dialer.ts";
  const [url, { signal }, idleMs] = [process.argv[1], new AbortController(), 20_000];
  const to = (path) => ({ method: "GET", url: new URL(path, url) });
  await new Transport({ idleMs }).send(to("command"), signal).catch(() => {});
  await new Transport({ idleMs, agents: new Dialer() }).send(to("upstream"), signal).catch(() => {});
  await new HttpClient({}).post(url + "webhook", { headers: {}, body: "" }, signal).catch(() => {});
  process.exit();`;

test.each([
  { variable: "NODE_EXTRA_CA_CERTS", trustedBy: ["/command", "/upstream", "/webhook"] },
  { variable: "SSL_CERT_FILE", trustedBy: process.platform === "linux" ? ["/command", "/upstream", "/webhook"] : [] },
])("an authority in $variable is trusted by $trustedBy", async ({ variable, trustedBy }) => {
  await using server = await serveTls();
  const { path, remove } = await temporaryFolder();
  onTestFinished(remove);
  const file = join(path, "ca.pem");
  await writeFile(file, CERTIFICATE);

  await run(process.execPath, ["--input-type=module", "-e", ASK_WITH_EACH_CLIENT, server.url.href], {
    env: { [variable]: file },
  });

  expect(server.asked).toEqual(trustedBy);
});
