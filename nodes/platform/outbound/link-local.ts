import { BlockList, isIPv6 } from "node:net";
import { LINK_LOCAL_SUBNETS } from "../../../shared/link-local.ts";

/** `host` must be normalised, as by `URL` or a resolver: octal and other unusual notations are not recognised. */
export function isLinkLocal(host: string): boolean {
  const [withoutZone = ""] = host.split("%", 1);
  return linkLocalAddresses().check(withoutZone, isIPv6(withoutZone) ? "ipv6" : "ipv4");
}

export function linkLocalAddresses(): BlockList {
  const subnets = new BlockList();
  for (const { address, prefix, family } of LINK_LOCAL_SUBNETS) subnets.addSubnet(address, prefix, family);
  return subnets;
}
