/** Chooses one of the images in a layout or an archive. */

import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { shellWord } from "../../terminal/shell-word.ts";
import type { ImageReader } from "../image.ts";
import type { FileLocation } from "../source-name.ts";

export type ImageChoice = {
  /** Unknown in the formats that store no manifest. */
  readonly digest?: string;
  readonly names: readonly string[];
  readonly open: () => Promise<ImageReader>;
};

/** Returns the images that match `reference`: a name, a digest, or `@INDEX` (zero-based). */
export function imagesMatching(images: readonly ImageChoice[], reference: string | undefined): readonly ImageChoice[] {
  if (reference === undefined) return distinct(images);
  const exact = images.filter(({ names, digest }, at) => [...names, digest, `@${at}`].includes(reference));
  const normalized = images.filter(({ names }) => names.map(familiarName).includes(familiarName(reference)));
  return distinct(exact.length > 0 ? exact : normalized);
}

/** @throws {CliError} unless the location matches exactly one of `images`. */
export function pickImage(images: readonly ImageChoice[], { kind, path, reference }: FileLocation): ImageChoice {
  const matching = imagesMatching(images, reference);
  const [image] = matching;
  if (image !== undefined && matching.length === 1) return image;

  const isUnique = (name: string): boolean => distinct(images.filter(({ names }) => names.includes(name))).length === 1;
  const choices = images.map(({ names, digest }, at) => names.find(isUnique) ?? digest ?? `@${at}`);
  const named = matching.length === 0 ? "no image is" : `${matching.length} images are`;
  throw new CliError({
    exitCode: images.length === 0 || reference !== undefined ? EXIT.notFound : EXIT.usage,
    what: reference === undefined ? `it holds ${matching.length} images` : `${named} named ${reference}`,
    where: path,
    hint:
      choices.length === 0
        ? "put an image into it first"
        : `choose one, as in ${shellWord(`${kind}:${path}:${choices[0]}`)} (there are ${choices.join(", ")})`,
  });
}

/** Removes duplicates: an archive lists an image once for each of its tags. */
function distinct(images: readonly ImageChoice[]): readonly ImageChoice[] {
  return [...new Map(images.map((image) => [image.digest ?? image, image])).values()];
}

/** Removes the default host, `library/` and `:latest`, which Docker and Podman add to a short name. */
function familiarName(name: string): string {
  return name.replace(/^(?:(?:index\.)?docker\.io\/|localhost\/)?(?:library\/)?/, "").replace(/:latest$/, "");
}
