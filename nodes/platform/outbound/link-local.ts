import { BlockList, isIPv6 } from "node:net";
import { withLinkLocal } from "../../../shared/link-local.ts";

/** `host` must be normalised, as by `URL` or a resolver: octal and other unusual notations are not recognised. */
export function isLinkLocal(host: string): boolean {
  const [withoutZone = ""] = host.split("%", 1);
  return withLinkLocal(new BlockList()).check(withoutZone, isIPv6(withoutZone) ? "ipv6" : "ipv4");
}
