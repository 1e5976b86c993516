/** The real cosign, with a `MockSigstore` on loopback as its Fulcio and Rekor. */
import { execFile } from "node:child_process";
import { createPublicKey } from "node:crypto";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer, type IncomingMessage } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { SignerIdentity } from "../../../shared/security/signers.ts";
import { temporaryFolder } from "../temporary-folder.ts";
import { dsseEntryOf, type Format, type MockSigstore } from "./mock-sigstore.ts";

export type KeylessCosign = AsyncDisposable & {
  readonly sign: (image: string, format: Format, as: SignerIdentity) => Promise<void>;
  /** Returns "verified", or cosign's complaint. */
  readonly verify: (image: string, format: Format, as: SignerIdentity) => Promise<string>;
};

export async function startKeylessCosign(sigstore: MockSigstore): Promise<KeylessCosign> {
  const { path: folder, remove } = await temporaryFolder();
  const server = createServer((request, response) => {
    answer(sigstore, request).then(
      ([type, body]) => response.writeHead(201, { "Content-Type": type }).end(body),
      (cause: unknown) => response.writeHead(400).end(messageOf(cause)),
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = server.address();
  const url = `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`;
  await writeFile(join(folder, "root.json"), JSON.stringify(sigstore.trustedRoot));
  // Whatever else cosign would ask of Sigstore's services ends at this server.
  const env = { PATH: process.env["PATH"], HOME: folder, TUF_MIRROR: url, HTTPS_PROXY: url };
  const cosign = async (line: string, format: Format): Promise<unknown> => {
    const words = [...line.split(" "), "--trusted-root=root.json", `--new-bundle-format=${format === "bundle"}`];
    return await promisify(execFile)("cosign", words, { cwd: folder, env });
  };
  return {
    sign: async (image, format, { issuer, identity, repository }) => {
      const token = [{ alg: "RS256" }, { iss: issuer, sub: identity, repository }, "unsigned"]
        .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
        .join(".");
      const services = `--use-signing-config=false --fulcio-url=${url} --rekor-url=${url} --oidc-issuer=${url}`;
      await cosign(`sign --yes ${services} --identity-token=${token} ${image}`, format);
    },
    verify: async (image, format, { issuer, identity }) =>
      await cosign(
        `verify --certificate-oidc-issuer=${issuer} --certificate-identity=${identity} ${image}`,
        format,
      ).then(() => "verified", messageOf),
    [Symbol.asyncDispose]: async () => {
      await server[Symbol.asyncDispose]();
      await remove();
    },
  };
}

/** Returns the type and the body. */
async function answer(sigstore: MockSigstore, request: IncomingMessage): Promise<readonly [string, string]> {
  const body = await text(request);
  if (request.url === "/api/v1/signingCert") {
    const { publicKey }: { publicKey: { content: string } } = JSON.parse(body);
    const claims = Buffer.from(request.headers.authorization?.split(".")[1] ?? "", "base64url").toString();
    const { iss, sub, ...source }: { iss: string; sub: string; repository?: string } = JSON.parse(claims);
    const signer = { issuer: iss, identity: sub, ...source };
    const chain = await sigstore.certify(createPublicKey(atob(publicKey.content)), signer);
    return ["application/pem-certificate-chain", chain.join("")];
  }
  if (request.url !== "/api/v1/log/entries") throw new Error(`${request.url} is not served`);
  const proposed: { spec: { proposedContent?: { envelope: string; verifiers: [string] } } } = JSON.parse(body);
  const dsse = proposed.spec.proposedContent;
  const entry = await sigstore.log(dsse === undefined ? proposed : dsseEntryOf(dsse.envelope, dsse.verifiers[0]));
  return ["application/json", JSON.stringify({ [entry.logID]: entry })];
}
