import type { ListedImageJson } from "../../../shared/api/images.ts";

/** Says why a listed image cannot be deleted. During an upgrade, a node of 0.6.0 may answer: it sends only the flags. */
export function deleteRefusalOf(
  image: Pick<ListedImageJson, "deleteRefusal" | "isImmutable">,
  page: { readonly mayDelete?: boolean },
): string | undefined {
  if (image.deleteRefusal !== undefined) return image.deleteRefusal;
  if (page.mayDelete !== true) return "this account may not delete here";
  return image.isImmutable === true ? "the tag is immutable" : undefined;
}
