import { formatSize } from "../../../../shared/format.ts";
import { unreachable } from "../../../../shared/invariant.ts";
import { type Descriptor, formatPlatform } from "../../../../shared/oci/descriptor.ts";
import type { Manifest } from "../../../../shared/oci/manifest.ts";
import type { ManifestContent } from "../../../platform/registry-client/content.ts";
import { manifestIn } from "../../images/transfer.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImageWithApi } from "../../remote/find-server.ts";
import { nameWithDigest } from "../../remote/registry-image.ts";
import { printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { alignRight, formatTable, safeText } from "../../terminal/table.ts";
import { findSource, tagsOfManifest } from "../tags/provenance.ts";

type InspectOptions = OutputOptions & HttpOptions & { readonly raw?: true };

const COLUMNS = ["PART", "DIGEST", alignRight("SIZE"), "TYPE"];

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "inspect <image>")
    .description("Show an image's platforms, or its config and layers, with its source commit and tags.")
    .option("--raw", "print the manifest byte for byte")
    .examples([
      ["meridian inspect 127.0.0.1:5001/hello:v1", "platforms, or layers"],
      ["meridian inspect --raw 127.0.0.1:5001/hello:v1 | sha256sum", "compute the digest yourself"],
    ])
    .action(async (text: string, options: InspectOptions) => {
      const managed = await findImageWithApi(text, options, session);
      const { image } = managed;
      const content = await image.client.manifest(image.repo, image.reference, session.signal);
      if (options.raw === true) {
        session.out.write(content.bytes);
        return;
      }
      const manifest = manifestIn(content);
      const name = nameWithDigest(image, content.digest);
      const [source, tags] = await Promise.all([
        findSource(image, manifest, session.signal),
        tagsOfManifest(managed, content.digest, session.signal),
      ]);
      const hasSource = (source.revision ?? source.url) !== undefined;
      const otherTags = tags?.filter((tag) => tag !== image.name.tag).join(", ");
      await printResult(session, options.format, {
        value: { image: name, ...describe(content, manifest), source: hasSource ? source : undefined, tags },
        text: textOf(name, content, manifest, {
          commit: source.revision,
          source: source.url,
          "also tagged": otherTags,
        }),
      });
    });
}

function describe({ digest, mediaType, bytes }: ManifestContent, manifest: Manifest): object {
  const { artifactType, annotations, subject } = manifest;
  return {
    digest,
    mediaType,
    size: bytes.length,
    kind: manifest.kind,
    ...(artifactType === undefined ? {} : { artifactType }),
    ...(annotations === undefined ? {} : { annotations }),
    ...(subject === undefined ? {} : { subject: subject.digest }),
    parts: partsOf(manifest).map(({ part, descriptor }) => ({
      part,
      digest: descriptor.digest,
      size: descriptor.size,
      mediaType: descriptor.mediaType,
    })),
  };
}

type Part = { readonly part: string; readonly descriptor: Descriptor };

function partsOf(manifest: Manifest): readonly Part[] {
  switch (manifest.kind) {
    case "image":
      return [
        { part: "config", descriptor: manifest.config },
        ...manifest.layers.map((descriptor, index) => ({ part: `layer ${index + 1}`, descriptor })),
      ];
    case "index":
      return manifest.entries.map((descriptor) => ({
        part: descriptor.platform === undefined ? "entry" : formatPlatform(descriptor.platform),
        descriptor,
      }));
    case "opaque":
      return [];
    default:
      return unreachable(manifest);
  }
}

function textOf(
  name: string,
  { mediaType, bytes }: ManifestContent,
  manifest: Manifest,
  facts: Readonly<Record<string, string | undefined>>,
): string {
  const rows = partsOf(manifest).map(({ part, descriptor }) => [
    part,
    descriptor.digest,
    formatSize(descriptor.size),
    descriptor.mediaType,
  ]);
  const lines = Object.entries(facts).map(([label, value = ""]) =>
    value === "" ? "" : `${label}: ${safeText(value)}\n`,
  );
  const head = `${name}\n${safeText(mediaType)}, ${formatSize(bytes.length)}\n${lines.join("")}`;
  return rows.length === 0 ? head : `${head}\n${formatTable(COLUMNS, rows)}`;
}
