/** How the command line checks the certificates of registries. */
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { afterEach, describe, expect, test } from "vitest";
import { isUserError } from "../../../nodes/cli/terminal/cli-error.ts";
import { RegistryHttpClient } from "../../../nodes/platform/registry-client/client.ts";
import { CERTIFICATE, serveTls } from "../../support/fixtures/tls-server.ts";
import { rejectionOf } from "../../support/thrown-by.ts";

const NEVER = new AbortController().signal;
const TRUSTED = getCACertificates("default");

afterEach(() => setDefaultCACertificates(TRUSTED));

async function statusAt(url: URL): Promise<number> {
  const http = new RegistryHttpClient({ idleMs: 20_000, onNotice: () => undefined });
  const answer = await http.send({ method: "GET", url }, NEVER);
  answer.discard();
  return answer.status;
}

async function refusalAt(url: URL): Promise<string> {
  const failure = await rejectionOf(statusAt(url));
  if (!isUserError(failure)) throw new Error("expected a failure that people understand", { cause: failure });
  return failure.message;
}

describe("a registry's certificate (zot TLS-1)", () => {
  test("is refused before any request is sent when no trusted authority signed it", async () => {
    await using server = await serveTls();

    expect(await refusalAt(server.url)).toContain("self-signed certificate");
    expect(server.asked).toEqual([]);
  });

  test("is accepted when its issuer is trusted, and only for the host that it names", async () => {
    await using server = await serveTls();
    const elsewhere = new URL(`https://localhost:${server.url.port}/elsewhere`);
    setDefaultCACertificates([...TRUSTED, CERTIFICATE]);

    expect(await statusAt(new URL("/here", server.url))).toBe(200);
    expect(await refusalAt(elsewhere)).toContain("does not match certificate's altnames");
    expect(server.asked).toEqual(["/here"]);
  });
});
