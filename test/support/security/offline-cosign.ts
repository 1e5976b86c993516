import { once } from "node:events";
import { createServer } from "node:http";
import { onTestFinished, vi } from "vitest";
import { reservedPort } from "../reserved-port.ts";

/** Until the test ends, whatever a cosign that it starts would ask of Sigstore's services ends at a server that refuses. */
export async function keepCosignOffline(): Promise<void> {
  const port = await reservedPort();
  const server = createServer((_request, response) => response.writeHead(404).end()).listen(port, "127.0.0.1");
  await once(server, "listening");
  for (const name of ["TUF_MIRROR", "HTTPS_PROXY"]) vi.stubEnv(name, `http://127.0.0.1:${port}`);
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await server[Symbol.asyncDispose]();
  });
}
