/** The image commands against mocks of Quay, Harbor, Artifactory and Docker Hub, on good days and bad ones. */
import { readFile, writeFile } from "node:fs/promises";
import { describe, expect, onTestFinished, test } from "vitest";
import { type TypedIn, type } from "../../../support/clients/cli-session.ts";
import { startWorkspace } from "../../../support/clients/cli-workspace.ts";
import {
  artifact,
  type Content,
  descriptorOf,
  digestOf,
  EMPTY,
  image,
  index,
  layer,
} from "../../../support/fixtures/oci-fixtures.ts";
import type { Received, Scripted } from "../../../support/servers/scripted-server.ts";
import { PROFILES, type Profile, refusal, webPage } from "../../../support/servers/vendor-profiles.ts";
import { type Fault, rangeOf, VENDOR_AUTH, VendorRegistry } from "../../../support/servers/vendor-registry.ts";

const { node, host, pathOf } = await startWorkspace();
const { Quay: QUAY, Harbor: HARBOR, Artifactory: ARTIFACTORY, "Docker Hub": HUB } = PROFILES;
const tagOf = ({ digest }: Content): string => digest.replace(":", "-");
const failing = (status: number): Scripted => ({ status, headers: { "retry-after": "0" } });
const saying = (exitCode: number, text: string) => ({ exitCode, err: expect.stringContaining(text) });
let serial = 0;

/** Starts a mock to which the user is logged in. In a line, THERE is the mock, and HERE an empty namespace of the node. */
async function start(profile: Profile) {
  const vendor = await VendorRegistry.start(profile);
  onTestFinished(async () => await vendor[Symbol.asyncDispose]());
  await writeFile(pathOf("config.json"), JSON.stringify({ auths: { [vendor.host]: { auth: VENDOR_AUTH } } }));
  serial += 1;
  const [here, folder] = [`n${serial}`, pathOf(`n${serial}`)];
  const run = async (line: string, options?: TypedIn) => {
    const words = line.replaceAll("THERE", vendor.host).replaceAll("HERE", `${host}/${here}`).split(" ");
    return await type(words, { environment: { DOCKER_CONFIG: pathOf("") }, ...options });
  };
  const succeed = async (line: string) => {
    const typed = await run(line);
    if (typed.exitCode !== 0) throw new Error(`${line}: ${typed.err}`);
    return typed;
  };
  const expectHere = async (repo: string, manifests: Readonly<Record<string, Content>>): Promise<void> => {
    for (const { digest } of Object.values(manifests)) {
      expect((await node.client.getManifest(`${here}/${repo}`, digest)).status).toBe(200);
    }
  };
  /** Stores four manifests, and a list of referrers where clients keep that. */
  const release = (repo: string, tag: string) => {
    const child = image({ fields: { annotations: { repo, tag } } });
    const root = index([{ ...descriptorOf(child), platform: { os: "linux", architecture: "amd64" } }]);
    const [sbom, signature] = [artifact(child, "application/x.sbom"), image({ layers: [layer(tag)] })];
    for (const part of [child, sbom]) vendor.store(repo, part.digest, part, [EMPTY]);
    vendor.store(repo, tag, root);
    vendor.store(repo, `${tagOf(root)}.sig`, signature, [layer(tag)]);
    if (profile.noReferrers !== undefined) {
      vendor.store(repo, tagOf(child), index([{ ...descriptorOf(sbom), artifactType: "application/x.sbom" }]));
    }
    return { root, child, sbom, signature };
  };
  const count = (pattern: RegExp): number => vendor.received.filter((request) => pattern.test(lineOf(request))).length;
  return { vendor, folder, run, succeed, expectHere, release, count };
}

function lineOf({ method, url }: Received): string {
  return `${method} ${url.pathname}`;
}

function always(pattern: RegExp, answer: Scripted): Fault {
  return (request) => (pattern.test(lineOf(request)) ? answer : undefined);
}

/** The requests that match meet these faults, one each. */
function inTurn(pattern: RegExp, ...faults: Fault[]): Fault {
  return (request, serve) => (pattern.test(lineOf(request)) ? faults.shift()?.(request, serve) : undefined);
}

describe.each(Object.entries<Profile>(PROFILES))("%s", (_, profile) => {
  test("takes pushes and copies into new repositories, and gives everything back", async () => {
    const { vendor, folder, run, succeed, release, expectHere } = await start(profile);
    const parts = release("team/app", "v1");

    await succeed(`pull THERE/team/app:v1 oci:${folder}`);
    expect((await succeed(`push oci:${folder} THERE/team/pushed:v1`)).out).toContain(parts.root.digest);
    const { exitCode, err } = await run("copy --all-tags --referrers THERE/team/app THERE/team/prod");
    const back = await run("copy --all-tags --referrers THERE/team/prod HERE/app");

    // This Harbor has no referrers API, and its 401 cannot be told from a refusal.
    expect([exitCode, back.exitCode]).toEqual(profile === HARBOR ? [6, 6] : [0, 0]);
    expect(err.includes(" mounted ")).toBe(profile.mounts === true);
    expect(vendor.tagsOf("team/prod")).toEqual(vendor.tagsOf("team/app"));
    await expectHere("app", parts);
  });

  test("lists every page, or says how to do without its catalogue", async () => {
    const { vendor, run, succeed } = await start(profile);
    const names = Array.from({ length: 20 }, (_unused, at) => `a${10 + at}`);
    for (const name of names) for (const repo of [name, "a10"]) vendor.store(repo, name, image({}));

    expect((await succeed("tags THERE/a10")).out).toBe(`${names.join("\n")}\n`);
    expect(await run(profile.hasCatalogue ? "repos THERE" : "import THERE/a10 HERE")).toMatchObject(
      profile.hasCatalogue
        ? { out: `${names.join("\n")}\n` }
        : saying(4, "try:   copy each repository by name: meridian copy --all-tags"),
    );
  });

  test("has just that removed which was named, or nothing", async () => {
    const { vendor, run, succeed, release, count } = await start(profile);
    const { sbom, child } = release("signed", "v1");
    for (const tag of ["a", "b"]) vendor.store("app", tag, child);
    const removesTags = profile.noTagDeletion === undefined;

    expect((await run("rm THERE/app:a")).err).toContain(removesTags ? "tag removed" : "does not remove a tag alone");
    expect(await run("rm THERE/app --all")).toMatchObject(saying(1, "does not answer as one"));
    expect(vendor.tagsOf("app")).toEqual(removesTags ? ["b"] : ["a", "b"]);
    expect((await run("rm THERE/mistyped:a")).exitCode).not.toBe(0);
    expect([vendor.repositories.has("mistyped"), count(/^DELETE .api/)]).toEqual([false, 0]);
    expect(await run(`rm THERE/app@${child.digest.slice(0, 19)}`)).toMatchObject(
      profile.keepsTaggedManifests === true ? saying(4, "while a tag") : { exitCode: 0 },
    );

    await succeed(`rm THERE/signed@${sbom.digest}`);
    expect((await succeed("copy THERE/signed:v1 THERE/other:v1")).err).toContain("left behind: 1;");
  });
});

describe("import", () => {
  test("only reads from Harbor", async () => {
    const { run, release, expectHere, count } = await start({ ...HARBOR, hasCatalogue: true });
    const parts = release("team/app", "1");

    expect(await run("import THERE/team HERE")).toMatchObject(saying(6, "refused to list the referrers"));

    await expectHere("app", parts);
    expect(count(/^GET /)).toBeGreaterThan(0);
    expect(count(/^(?!GET |HEAD )/)).toBe(0);
  });

  test("fails when the catalogue's second page is denied", async () => {
    const { vendor, run } = await start(ARTIFACTORY);
    for (let at = 0; at < 20; at += 1) vendor.store(`a${at}`, "v1", image({}), [EMPTY]);
    vendor.fault = ({ url }) => (/_catalog.*last/.test(url.href) ? failing(403) : undefined);

    expect(await run("import THERE/a0 HERE")).toMatchObject(saying(4, "copy --all-tags"));
  });

  test.each<[Scripted, number]>([
    [failing(504), 7],
    [{ isLost: true }, 8],
  ])("copies the tags that it has read before %j ends it", async (answer, exitCode) => {
    const { vendor, run, release, expectHere } = await start(QUAY);
    const first = release("app", "1");
    vendor.fault = always(new RegExp(`referrers/${release("app", "2").root.digest}`), answer);

    expect(await run("import THERE HERE")).toMatchObject(saying(exitCode, "/referrers/"));
    await expectHere("app", first);
  });

  test("asks by GET where a HEAD gets 400", async () => {
    const { vendor, succeed, release, expectHere } = await start(QUAY);
    const parts = release("app", "1");
    vendor.fault = always(/^HEAD .*manifests/, failing(400));

    await succeed("import THERE HERE");

    await expectHere("app", parts);
  });
});

describe("rm", () => {
  const app = image({});
  const headers = { "meridian-node": "eu-1" };

  test("whose answer is lost says that the image is gone", async () => {
    const { vendor, run } = await start(ARTIFACTORY);
    vendor.store("app", "a", app);
    vendor.fault = (_, serve) => {
      const answer = serve();
      return answer.status === 202 ? { isLost: true } : answer;
    };

    expect(await run("rm -q THERE/app:a")).toMatchObject(saying(0, "is not there now"));
    expect((await run("rm THERE/app:a")).exitCode).toBe(3);
  });

  test.each<[string, readonly Scripted[], number]>([
    ["turned off", [refusal(405, "UNSUPPORTED", "deleting is turned off here")], 4],
    ["may have removed it", [{ isLost: true }, refusal(404, "NAME_UNKNOWN")], 3],
  ])("--all finds the node behind a proxy that answers /v2/, and says %j", async (said, answers, exitCode) => {
    const { vendor, run } = await start(QUAY);
    const removals = inTurn(/^DELETE/, ...answers.map((answer) => () => ({ ...answer, headers })));
    vendor.fault = (request, serve) => removals(request, serve) ?? (request.url.pathname === "/v2/" ? {} : { headers });

    expect(await run("rm --all --yes --force THERE/app")).toMatchObject(saying(exitCode, said));
  });

  test.each<[string, Scripted, string]>([
    ["a redirect to the digest", { status: 307, headers: { location: `./${app.digest}` } }, "nothing was removed"],
    ["a web page", webPage(200), "has not removed it"],
    ["502", failing(502), "may have been removed"],
  ])("of a tag goes no further after %s", async (_, answer, said) => {
    const { vendor, run } = await start(ARTIFACTORY);
    for (const tag of ["a", "b"]) vendor.store("app", tag, app);
    vendor.fault = inTurn(/^DELETE/, () => answer);

    expect(await run("rm THERE/app:a")).toMatchObject(saying(1, said));
    expect(vendor.tagsOf("app")).toEqual(["a", "b"]);
  });

  test("of a tag asks first, because another registry has no undelete", async () => {
    const { vendor, run } = await start(HARBOR);
    vendor.store("app", "a", app);

    expect(await run("rm THERE/app:a", { isTerminal: true, input: "n\n" })).toMatchObject(saying(1, "cannot undo"));
    expect(vendor.tagsOf("app")).toEqual(["a"]);
  });

  test("of a digest asks first, whatever another registry's own API says of its tags", async () => {
    const { vendor, run } = await start({
      ...HARBOR,
      elsewhere: { json: { repo: "app", digest: app.digest, tags: [] } },
    });
    vendor.store("app", "a", app);

    expect(await run(`rm THERE/app@${app.digest}`, { isTerminal: true, input: "n\n" })).toMatchObject(
      saying(1, "every tag"),
    );
    expect(vendor.tagsOf("app")).toEqual(["a"]);
  });
});

describe("signatures", () => {
  test.each([200, 400, 401, 404, 405, 406])(
    "are found by tag when the referrers API is a web page with %s",
    async (status) => {
      const { vendor, run, succeed, release, expectHere } = await start({
        ...HARBOR,
        hasCatalogue: true,
        noReferrers: webPage(status),
      });
      const parts = release("app", "v1");

      const one = await succeed("copy --referrers THERE/app:v1 HERE/app:v1 --format json");
      const all = await run("copy --all-tags --referrers THERE/app THERE/all --format json");
      const imported = await run("import THERE/app HERE/imported --format json");

      await expectHere("app", parts);
      const isUnknown = [200, 401].includes(status);
      await expectHere("imported", parts);
      expect([all.exitCode, imported.exitCode]).toEqual(isUnknown ? [6, 6] : [0, 0]);
      for (const { out, err } of [one, all, imported]) {
        expect(err.includes("cannot tell whether")).toBe(isUnknown);
        expect(out.replaceAll(/\s/g, "").includes(`"unknown":["${vendor.host}/app"]`)).toBe(isUnknown);
      }
    },
  );

  test("under a cosign tag grow with each import, while another registry's other tags need --overwrite", async () => {
    const { vendor, run, succeed, release } = await start(QUAY);
    const { root } = release("app", "v1");
    await succeed("import THERE/app THERE/new");
    const signatures = image({ layers: [layer("v1"), layer("second")] });
    vendor.store("app", `${tagOf(root)}.sig`, signatures, [layer("second")]);
    vendor.store("app", "v1", image({}), [EMPTY]);
    const copied = (tag: string) => vendor.repositories.get("new")?.tags.get(tag);

    expect(await run("import THERE/app THERE/new")).toMatchObject(saying(6, "new:v1"));
    expect([copied("v1"), copied(`${tagOf(root)}.sig`)]).toEqual([root.digest, signatures.digest]);
    await succeed("import --overwrite THERE/app THERE/new");
    expect(copied("v1")).toBe(image({}).digest);
  });

  test("that a source forbids to list fail the copy, but such a target gets them by tag", async () => {
    const { vendor, run, succeed, release } = await start(QUAY);
    const { child } = release("app", "v1");
    vendor.fault = always(/app.referrers/, webPage(403));
    expect(await run("copy --referrers THERE/app:v1 HERE/app:v1")).toMatchObject(saying(4, "403"));
    expect(await run("import THERE HERE")).toMatchObject(saying(4, "403"));

    vendor.fault = always(/prod.referrers/, webPage(403));
    await succeed("copy --referrers THERE/app:v1 THERE/prod:v1");
    expect(vendor.tagsOf("prod")).toContain(tagOf(child));
  });

  test.each([/referrers/, /\.sig$/])("do not pass for absent while %s fails", async (pattern) => {
    const { vendor, run, release } = await start(HUB);
    release("app", "v1");
    vendor.fault = always(pattern, failing(502));

    expect(await run("copy -q --referrers THERE/app:v1 HERE/app:v1")).toMatchObject(saying(1, "502"));
    expect(await run("copy -q THERE/app:v1 HERE/app:v1")).toMatchObject(saying(0, "cannot tell whether"));
  });

  test.each([webPage(404), refusal(403, "DENIED")])(
    "do not pass for absent when a working API turns to $status",
    async (answer) => {
      const { vendor, run, release } = await start(HUB);
      vendor.fault = always(new RegExp(`referrers/${release("app", "v1").sbom.digest}`), answer);

      expect(await run("copy --all-tags --referrers THERE/app HERE/app")).toMatchObject(
        saying(1, "1 could not be copied"),
      );
    },
  );

  test("that a failed copy stored but did not list are listed by the next", async () => {
    const { vendor, run, succeed, release } = await start(ARTIFACTORY);
    const { child } = release("app", "v1");
    vendor.fault = always(new RegExp(`^PUT .*${tagOf(child)}`), failing(500));
    expect((await run("copy --referrers THERE/app:v1 THERE/prod:v1")).exitCode).toBe(1);
    vendor.fault = undefined;

    await succeed("copy --referrers THERE/app:v1 THERE/prod:v1");

    expect(vendor.tagsOf("prod")).toEqual(vendor.tagsOf("app"));
  });
});

describe("an allowance of pulls", () => {
  test.each<[string, Profile, number]>([
    ["the referrers API", HUB, 4],
    ["referrers tags", { ...HUB, noReferrers: { status: 404 } }, 5],
  ])("is spent once on each manifest, with %s", async (_, profile, manifests) => {
    const { vendor, succeed, release, expectHere, count } = await start(profile);
    const { root, child, sbom } = release("app", "v1");
    vendor.store("app", "latest", root);

    await succeed("copy --all-tags --referrers THERE/app HERE/app");
    await succeed("copy --all-tags --referrers THERE/app HERE/app");
    expect(count(/^GET .*manifests/)).toBe(manifests);

    const later = artifact(child, "application/x.later");
    vendor.store("app", later.digest, later);
    if (profile !== HUB) vendor.store("app", tagOf(child), index([sbom, later]));
    await succeed("copy --all-tags --referrers THERE/app HERE/app");
    await expectHere("app", { later });
  });

  test("goes first to the tags that the target lacks, since --platform pays for the others again", async () => {
    const { vendor, run, release, expectHere } = await start(HUB);
    for (const { child } of ["1", "2", "3"].map((tag) => release("app", tag))) {
      vendor.allowance = 2;
      await run("copy --all-tags --platform linux/amd64 THERE/app HERE/app");
      await expectHere("app", { child });
    }
  });

  test("that failing tags use up promises no progress", async () => {
    const { vendor, run } = await start(HUB);
    for (const tag of ["1", "2"]) vendor.store("app", tag, image({ layers: [layer(`lost ${tag}`)] }), [EMPTY]);
    vendor.allowance = 1;

    const { err } = await run("copy --all-tags THERE/app HERE/app");

    expect(err).toMatch(/copied nothing.*one by one.*repair or remove/);
    expect(err).not.toContain("goes on");
  });

  test("that ends stops an import, which says what is left and gets further with each run", async () => {
    const { vendor, run, succeed, release, expectHere, count } = await start({ ...HUB, hasCatalogue: true });
    const [one, two, three] = [release("app", "1"), release("app", "2"), release("web", "3")];
    vendor.allowance = 5;

    const { exitCode, out, err } = await run("import -q THERE HERE --format json");

    expect([exitCode, count(/^GET .*manifests/)]).toEqual([1, 6]);
    expect(err).toMatch(/tags left: \S+app:2.*repositories left: \S+web\n.*try again in 6h/s);
    expect(JSON.parse(out)).toMatchObject({
      copied: 1,
      failed: 1,
      failures: [{ source: `${vendor.host}/app:2` }],
      left: { repositories: [`${vendor.host}/web`] },
      retryAfterMs: 21_600_000,
    });
    await expectHere("app", one);
    vendor.allowance = 4;
    await run("import THERE HERE");
    await expectHere("app", two);
    vendor.allowance = 4;
    await succeed("import THERE HERE");
    await expectHere("web", three);
  });
});

describe("a passing failure", () => {
  test.each([500, 502, 504])("with %s at each request's first attempt does not end a copy", async (status) => {
    const { vendor, succeed, release } = await start(QUAY);
    release("app", "v1");
    const seen = new Set<string>();
    vendor.fault = (request) => {
      const isFirstAttempt = !seen.has(lineOf(request));
      seen.add(lineOf(request));
      return isFirstAttempt ? failing(status) : undefined;
    };

    await succeed("import THERE THERE/new");

    expect(vendor.tagsOf("new/app")).toEqual(vendor.tagsOf("app"));
  });

  test.each([false, true])("of an upload is followed by another unless the layer was stored (%s)", async (isStored) => {
    const { vendor, succeed, count } = await start(HARBOR);
    vendor.fault = inTurn(/^PUT .*uploads/, (_, serve) => ({ ...(isStored ? serve() : {}), status: 504 }));

    await succeed("push sample:hello THERE/app:v1");

    expect(count(/^POST .*uploads/)).toBe(isStored ? 4 : 5);
  });

  test("that shows a web page does not pass for a layer or a signature that is there", async () => {
    const { vendor, succeed, run, release } = await start(ARTIFACTORY);
    release("app", "v1");
    vendor.fault = always(/^HEAD .v2.prod.blobs/, webPage(200));
    await succeed("copy THERE/app:v1 THERE/prod:v1");

    vendor.fault = always(/^(?:HEAD|GET) .v2.prod.manifests.sha256:/, webPage(200));
    expect((await run("copy --referrers THERE/app:v1 THERE/prod:v1")).exitCode).toBe(1);
  });
});

describe("a download", () => {
  const big = layer("big", 1_000_000);
  const stored = new RegExp(`^GET /storage/${big.digest}`);
  const cut: Fault = (_, serve) => ({ ...serve(), cutAfter: 400_000 });
  const wrongBytes: Fault = ({ headers }) => rangeOf(Buffer.alloc(big.bytes.length), headers.range);

  async function startWith(fault: Fault) {
    const started = await start(HUB);
    started.vendor.store("app", "v1", image({ layers: [big] }), [EMPTY, big]);
    started.vendor.fault = fault;
    const ranged = () =>
      started.vendor.received
        .filter((request) => stored.test(lineOf(request)))
        .map(({ headers }) => headers.range !== undefined);
    return { ...started, ranged, file: `${started.folder}/blobs/${big.digest.replace(":", "/")}` };
  }

  test.each<[string, Fault, readonly boolean[]]>([
    ["breaks again", cut, [true, true]],
    ["ignores Range", () => rangeOf(big.bytes, undefined), [true]],
    ["starts too early", () => rangeOf(big.bytes, "bytes=7-"), [true]],
    ["starts too late", () => rangeOf(big.bytes, "bytes=900000-"), [true, false]],
    ["ends too early", ({ headers }) => rangeOf(big.bytes, `${headers.range}500000`), [true, true]],
    ["refuses the range", () => ({ status: 416 }), [true, false]],
    ["finds the link expired", () => failing(403), [true, true]],
  ])("that breaks is resumed, also when the storage then %s", async (_, next, ranges) => {
    const { succeed, folder, file, ranged } = await startWith(inTurn(stored, cut, next));

    await succeed(`pull THERE/app:v1 oci:${folder}`);

    expect(digestOf(await readFile(file))).toBe(big.digest);
    expect(ranged()).toEqual([false, ...ranges]);
  });

  test.each<[string, Fault, readonly boolean[]]>([
    ["goes on where it broke", cut, [false, true, true]],
    ["starts again if its parts do not fit", wrongBytes, [false, true, false]],
  ])("into another registry %s", async (_, next, ranges) => {
    const { succeed, ranged } = await startWith(inTurn(stored, cut, next));

    await succeed("copy THERE/app:v1 HERE/app:v1");

    expect(ranged()).toEqual(ranges);
  });

  test("that is resumed with other bytes stores nothing", async () => {
    const { run, folder, file } = await startWith(inTurn(stored, cut, wrongBytes));

    expect(await run(`pull THERE/app:v1 oci:${folder}`)).toMatchObject(saying(8, "parts do not fit"));
    await expect(readFile(file)).rejects.toThrow("ENOENT");
  });

  test("that gets no further is given up", async () => {
    const { run, folder, ranged } = await startWith(always(stored, { ...rangeOf(big.bytes, undefined), cutAfter: 0 }));

    expect(await run(`pull THERE/app:v1 oci:${folder}`)).toMatchObject(saying(8, "closed the connection"));
    expect(ranged()).toHaveLength(5);
  });

  test("of a manifest is repeated", async () => {
    const { succeed, folder } = await startWith(
      inTurn(/^GET .*manifests/, (_, serve) => ({ ...serve(), cutAfter: 9 })),
    );

    await succeed(`pull THERE/app:v1 oci:${folder}`);
  });

  test("that the storage refuses does not blame the account", async () => {
    const { run, folder } = await startWith(always(stored, failing(403)));

    expect(await run(`pull THERE/app:v1 oci:${folder}`)).toMatchObject(saying(4, "which refuses the link"));
  });
});

test("`copy` replaces a tag whose image Harbor blocks, also by one that it blocks too", async () => {
  const { vendor, succeed, release } = await start(HARBOR);
  const [old, fixed] = [release("app", "v1").root, release("app", "v2").root];
  await succeed("copy THERE/app:v2 HERE/app:v1");
  for (const { digest } of [old, fixed]) vendor.withheld.add(digest);

  await succeed("copy HERE/app THERE/app --all-tags --overwrite");

  expect(vendor.repositories.get("app")?.tags.get("v1")).toBe(fixed.digest);
});

test("`copy --all-tags` adds tags at a registry that is no Meridian, and moves one only with --overwrite", async () => {
  const { vendor, run, succeed, release } = await start(HARBOR);
  const [old, fixed] = [release("app", "v1").root, release("app", "v2").root];
  for (const tag of ["v1", "v3"]) await succeed(`copy THERE/app:v2 HERE/app:${tag}`);
  const tags = () => ["v1", "v3"].map((tag) => vendor.repositories.get("app")?.tags.get(tag));

  expect(await run("copy HERE/app THERE/app --all-tags")).toMatchObject(saying(6, "does not tell who has set it"));
  expect(tags()).toEqual([old.digest, fixed.digest]);
  await succeed("copy HERE/app THERE/app --all-tags --overwrite");
  expect(tags()).toEqual([fixed.digest, fixed.digest]);
});
