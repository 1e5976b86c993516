import { BlockList, isIPv6 } from "node:net";
import { LINK_LOCAL_SUBNETS } from "../../../shared/link-local.ts";

/** Takes an address as a `URL` or a resolver writes it; `URL` has already turned octal and other forms into the usual. */
export function isLinkLocal(host: string): boolean {
  const [withoutZone = ""] = host.split("%", 1);
  return linkLocalAddresses().check(withoutZone, isIPv6(withoutZone) ? "ipv6" : "ipv4");
}

export function linkLocalAddresses(): BlockList {
  const subnets = new BlockList();
  for (const { address, prefix, family } of LINK_LOCAL_SUBNETS) subnets.addSubnet(address, prefix, family);
  return subnets;
}
