import type { Subnet } from "./cluster/subnet.ts";

/** The subnets of cloud metadata services, which serve a machine's credentials, in all IPv4 and IPv6 forms. */
const LINK_LOCAL_SUBNETS: readonly Subnet[] = [
  // A BlockList applies this to IPv4-mapped addresses too.
  { address: "169.254.0.0", prefix: 16, family: "ipv4" },
  { address: "fe80::", prefix: 10, family: "ipv6" },
  // 169.254.0.0/16 within IPv6: compatible (RFC 4291), translated (RFC 2765), NAT64 (RFC 6052) and 6to4 (RFC 3056).
  { address: "::a9fe:0", prefix: 112, family: "ipv6" },
  { address: "::ffff:0:a9fe:0", prefix: 112, family: "ipv6" },
  { address: "64:ff9b::a9fe:0", prefix: 112, family: "ipv6" },
  { address: "2002:a9fe::", prefix: 32, family: "ipv6" },
  // The IPv6 metadata endpoints of EC2 and Compute Engine.
  { address: "fd00:ec2::", prefix: 32, family: "ipv6" },
  { address: "fd20:ce::254", prefix: 128, family: "ipv6" },
];

/** Adds those subnets to a `BlockList`, which this tier cannot import, and returns it. */
export function withLinkLocal<
  List extends { addSubnet(address: string, prefix: number, family: Subnet["family"]): void },
>(list: List): List {
  for (const { address, prefix, family } of LINK_LOCAL_SUBNETS) list.addSubnet(address, prefix, family);
  return list;
}
