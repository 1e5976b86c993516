import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { RepositoryCopy } from "../../../../nodes/cli/copy/repository-copy.ts";
import { httpClientFor } from "../../../../nodes/cli/remote/connect.ts";
import { findImage, imageIn, readFromRegistry } from "../../../../nodes/cli/remote/registry-image.ts";
import type { Session } from "../../../../nodes/cli/terminal/session.ts";
import type { HttpSender } from "../../../../nodes/platform/registry-client/client.ts";
import { parseTag } from "../../../../shared/oci/reference.ts";
import { startWorkspace } from "../../../support/clients/cli-workspace.ts";
import { artifact, EMPTY, image, layer } from "../../../support/fixtures/oci-fixtures.ts";

const { node, host } = await startWorkspace();
const SETTINGS = { timeout: 60_000 };
const { signal } = new AbortController();
const silent = { write: () => undefined, isTerminal: false, columns: 100 };
const session: Session = { out: silent, err: silent, input: new PassThrough(), environment: {}, signal };

test("concurrent copies into one repository each announce their own tag, also for an attachment's attachment", async () => {
  const expected = new Map<string, string | undefined>();
  for (const tag of ["1", "2"]) {
    const release = image({ layers: [layer(tag)] });
    const sbom = artifact(release, "application/spdx+json");
    const signature = artifact(sbom, "application/vnd.example.signature");
    await node.client.pushManifest("source", tag, release, [EMPTY, layer(tag)]);
    for (const one of [sbom, signature]) await node.client.pushManifest("source", one.digest, one);
    expected.set(release.digest, undefined).set(sbom.digest, tag).set(signature.digest, tag).set(tag, tag);
  }
  const announced = new Map<string, string | undefined>();
  const bothWritten = Promise.withResolvers<undefined>();
  const http = httpClientFor(SETTINGS, session);
  const recording: HttpSender = {
    mayResume: true,
    send: async (request, abort) => {
      const reference = request.method === "PUT" ? /\/manifests\/(.+)/.exec(request.url.pathname)?.[1] : undefined;
      const response = await http.send(request, abort);
      if (reference === undefined) return response;
      announced.set(reference, request.headers?.["meridian-before-tag"]);
      // Neither copy goes on to its attachments before both have written their image.
      if (announced.size === 2) bothWritten.resolve(undefined);
      await bothWritten.promise;
      return response;
    },
  };
  const source = await findImage(`${host}/source`, SETTINGS, session, http);
  const target = await findImage(`${host}/target`, SETTINGS, session, recording);
  const copy = new RepositoryCopy(source, target, { referrers: true, quiet: true }, session);

  await Promise.all(
    [parseTag("1"), parseTag("2")].map(async (tag) => {
      await copy.copyImage(await readFromRegistry(imageIn(source, { tag }), signal), imageIn(target, { tag }));
    }),
  );

  expect(announced).toEqual(expected);
});
