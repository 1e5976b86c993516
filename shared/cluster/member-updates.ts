/**
 * Binary encoding of membership updates: for gossip, for storage, and for the digest that two nodes compare. Each
 * description is length-prefixed, and unknown trailing fields are skipped, so a newer node may send more.
 */
import { ByteReader, ByteWriter, MalformedBytesError } from "../encoding/bytes.ts";
import { sha256 } from "../encoding/sha256.ts";
import {
  MEMBER_ACCUSERS_MAX,
  MEMBER_ADDRESS_LENGTH_MAX,
  MEMBER_FEATURES_MAX,
  MEMBER_LABEL_LENGTH_MAX,
  MEMBERS_MAX,
} from "../limits.ts";
import { isNodeId, isOrigin, isRegion, type NodeId } from "./identity.ts";
import { GOSSIP_STATUSES, MEMBER_ROLES, type MemberDescription, type MemberUpdate } from "./member.ts";

const DIGEST_BYTES = 16;

export function encodeMemberUpdates(updates: readonly MemberUpdate[]): Uint8Array {
  const writer = new ByteWriter().writeVarint(updates.length);
  for (const { node, incarnation, standing, accusers, evictions, description } of updates) {
    writer.writeString(node).writeVarint(incarnation).writeVarint(GOSSIP_STATUSES.indexOf(standing));
    writer.writeVarint(evictions).writeVarint(accusers.length);
    for (const accuser of accusers) writer.writeString(accuser);
    writer.writeBytes(description === undefined ? new Uint8Array() : encodeDescription(description));
  }
  return writer.finish();
}

/** @throws {MalformedBytesError} */
export function decodeMemberUpdates(bytes: Uint8Array): readonly MemberUpdate[] {
  const reader = new ByteReader(bytes);
  const updates = readList(reader, MEMBERS_MAX, "news of members", () => readUpdate(reader));
  if (!reader.isAtEnd) throw new MalformedBytesError("something follows the news of members");
  return updates;
}

/** Returns a 16-byte hash of the membership state, independent of order. Omits `accusers`, who suspect a member. */
export function digestOfMembers(updates: readonly MemberUpdate[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { node, incarnation, standing, evictions } of updates.toSorted(byName)) {
    writer.writeString(node).writeVarint(incarnation).writeString(standing).writeVarint(evictions);
  }
  return Uint8Array.from(sha256(writer.finish()).subarray(0, DIGEST_BYTES));
}

function byName(left: MemberUpdate, right: MemberUpdate): number {
  return left.node < right.node ? -1 : 1;
}

function encodeDescription(description: MemberDescription): Uint8Array {
  const { region, origin, boot, nonce, protocol, advertise, version, labels, features } = description;
  const writer = new ByteWriter()
    .writeString(region)
    .writeString(origin)
    .writeVarint(boot)
    .writeString(nonce)
    .writeVarint(protocol.min)
    .writeVarint(protocol.max)
    .writeString(advertise.registry)
    .writeString(advertise.peer)
    .writeString(version)
    .writeString(labels.zone)
    .writeVarint(MEMBER_ROLES.indexOf(labels.role))
    .writeVarint(labels.capacityBytes === undefined ? 0 : labels.capacityBytes + 1)
    .writeString(labels.costClass)
    .writeVarint(features.length);
  for (const feature of features) writer.writeString(feature);
  return writer.finish();
}

function readUpdate(reader: ByteReader): MemberUpdate {
  const node = readNode(reader);
  const incarnation = reader.readVarint();
  const standing = GOSSIP_STATUSES[reader.readVarint()];
  if (standing === undefined) throw new MalformedBytesError("a member has an unknown status");
  const evictions = reader.readVarint();
  const accusers = readList(reader, MEMBER_ACCUSERS_MAX, "accusers", () => readNode(reader));
  const descriptionBytes = reader.readBytes();
  const description = descriptionBytes.length === 0 ? undefined : readDescription(new ByteReader(descriptionBytes));
  return { node, incarnation, standing, accusers, evictions, description };
}

function readDescription(reader: ByteReader): MemberDescription {
  const region = reader.readString();
  const origin = reader.readString();
  if (!isRegion(region)) throw new MalformedBytesError("a member has no region");
  if (!isOrigin(origin)) throw new MalformedBytesError("a member has no origin");
  const boot = reader.readVarint();
  const nonce = reader.readString();
  if (nonce !== "" && !isOrigin(nonce)) throw new MalformedBytesError("a member's nonce is none");
  const protocol = { min: reader.readVarint(), max: reader.readVarint() };
  const advertise = { registry: readText(reader, ADDRESS_MAX), peer: readText(reader, ADDRESS_MAX) };
  const version = readText(reader, LABEL_MAX);
  const zone = readText(reader, LABEL_MAX);
  const role = MEMBER_ROLES[reader.readVarint()];
  if (role === undefined) throw new MalformedBytesError("a member has a role that is not known here");
  const capacity = reader.readVarint();
  const costClass = readText(reader, LABEL_MAX);
  const features = readList(reader, MEMBER_FEATURES_MAX, "features", () => readText(reader, LABEL_MAX));
  const capacityBytes = capacity === 0 ? undefined : capacity - 1;
  const labels = { zone, role, capacityBytes, costClass };
  return { region, origin, boot, nonce, protocol, advertise, version, labels, features };
}

const ADDRESS_MAX = MEMBER_ADDRESS_LENGTH_MAX;
const LABEL_MAX = MEMBER_LABEL_LENGTH_MAX;

function readText(reader: ByteReader, lengthMax: number): string {
  const text = reader.readString();
  if (text.length > lengthMax) throw new MalformedBytesError("a field of a member is too long");
  return text;
}

function readNode(reader: ByteReader): NodeId {
  const name = reader.readString();
  if (!isNodeId(name)) throw new MalformedBytesError("a member has no name");
  return name;
}

function readList<Item>(reader: ByteReader, countMax: number, what: string, read: () => Item): readonly Item[] {
  const count = reader.readVarint();
  if (count > countMax) throw new MalformedBytesError(`more than ${countMax} ${what}`);
  return Array.from({ length: count }, read);
}
