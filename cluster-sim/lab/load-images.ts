/** The names under which a load pushes its images. */
import { isRepositoryName, isTag } from "../../shared/oci/reference.ts";

/** For a load that names no image. */
export const LOAD_REPOSITORY = "load/images";

/** `pattern` is the one that gave the name, such as `prod/app:v*`. */
export type ImageName = { readonly repository: string; readonly tag: string; readonly pattern?: string };

/** Reports whether `text` is like `prod/app:v*`. Each image needs a name of its own, or a loss could not be seen. */
export function isImagePattern(text: string): boolean {
  const { repository, tag } = imageName(text, Date.now());
  return /^[^:]+:[^:]+$/.test(text) && text.includes("*") && isRepositoryName(repository) && isTag(tag);
}

export function imageName(pattern: string, number: number): ImageName {
  const [repository = "", tag = ""] = pattern.replace("*", String(number)).split(":");
  return { repository, tag, pattern };
}

export function formatImageName({ repository, tag }: ImageName): string {
  return `${repository}:${tag}`;
}
