/** The order in which the commands write an image, its attachments and its tag, as a proxy before the target sees it. */
import { once } from "node:events";
import { createServer, request } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { type } from "../../../support/clients/cli-session.ts";
import { meridian, startWorkspace } from "../../../support/clients/cli-workspace.ts";
import { artifact, EMPTY, image, layer } from "../../../support/fixtures/oci-fixtures.ts";
import { reservedPort } from "../../../support/reserved-port.ts";

const { node, host, pathOf } = await startWorkspace();
const IMAGE = image({ layers: [layer("app")] });
const SBOM = artifact(IMAGE, "application/spdx+json");
const SIGNATURE = image({ layers: [layer("signature")] });
const SIGNATURE_TAG = `${IMAGE.digest.replace(":", "-")}.sig`;

for (const repo of ["signed/app", "unsigned/app"]) {
  await node.client.pushManifest(repo, "1", IMAGE, [EMPTY, layer("app")]);
}
await node.client.pushManifest("signed/app", SBOM.digest, SBOM);
await node.client.pushManifest("signed/app", SIGNATURE_TAG, SIGNATURE, [layer("signature")]);
await meridian(`pull --referrers ${host}/signed/app:1 oci:${pathOf("signed")}`);
await meridian(`pull --referrers ${host}/unsigned/app:1 oci:${pathOf("unsigned")}`);

/** `NAMESPACE` is that of the source, and `TARGET` a host with an empty namespace. */
const COPIES = [
  `copy --referrers ${host}/NAMESPACE/app:1 TARGET/app:1`,
  `copy --referrers --all-tags ${host}/NAMESPACE/app TARGET/app`,
  `import ${host}/NAMESPACE TARGET`,
  `push --referrers oci:${pathOf("NAMESPACE")}:1 TARGET/app:1`,
];
const PROMOTE = `promote ${host}/NAMESPACE/app:1 TARGET/app:1`;

/** Runs the command through a proxy that denies the manifest `denied`. Returns the references that were stored, and their announced tags. */
async function writesOf(command: string, namespace: string, denied?: string) {
  const written: string[] = [];
  const announced: unknown[] = [];
  const proxy = createServer((incoming, response) => {
    const { method, url: path = "", headers } = incoming;
    const reference = method === "PUT" ? /\/manifests\/([^/?]+)/.exec(path)?.[1] : undefined;
    if (reference !== undefined && reference === denied) return void response.writeHead(403).end();
    if (reference !== undefined) {
      written.push(reference);
      announced.push(headers["meridian-before-tag"]);
    }
    const forwarded = request({ host: "127.0.0.1", port: node.port, method, path, headers }, (reply) => {
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers));
    });
    incoming.pipe(forwarded);
  });
  const port = await reservedPort();
  await once(proxy.listen(port, "127.0.0.1"), "listening");
  onTestFinished(() => proxy.close().closeAllConnections());
  const line = command.replace("NAMESPACE", namespace).replace("TARGET", `127.0.0.1:${port}/target-${port}`);
  const { exitCode } = await type(line.split(" "));
  return { exitCode, written, announced };
}

const named = (commands: readonly string[]) => commands.map((one) => [one.replace(/ [^-].*/, ""), one] as const);

test.each(named([...COPIES, PROMOTE]))("%s writes the image, its attachments, and then the tag", async (_, command) => {
  expect(await writesOf(command, "signed")).toEqual({
    exitCode: 0,
    written: [IMAGE.digest, SBOM.digest, SIGNATURE_TAG, "1"],
    announced: [undefined, "1", "1", "1"],
  });
});

test.each(named([...COPIES, PROMOTE]))("%s sets no tag if a signature is refused", async (_, command) => {
  const { exitCode, written } = await writesOf(command, "signed", SIGNATURE_TAG);

  expect([exitCode, written.includes("1")]).toEqual([4, false]);
});

test.each(named(COPIES))("%s writes an image without attachments only once", async (_, command) => {
  expect(await writesOf(command, "unsigned")).toEqual({ exitCode: 0, written: ["1"], announced: ["1"] });
});

test("import sets none of an image's tags if its signature is refused", async () => {
  for (const tag of ["1", "2"]) await node.client.pushManifest("twice/app", tag, IMAGE, [EMPTY, layer("app")]);
  await node.client.pushManifest("twice/app", SIGNATURE_TAG, SIGNATURE, [layer("signature")]);

  const { written } = await writesOf(`import ${host}/NAMESPACE TARGET`, "twice", SIGNATURE_TAG);

  expect(new Set(written)).toEqual(new Set([IMAGE.digest]));
});
