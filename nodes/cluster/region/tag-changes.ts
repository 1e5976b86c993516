import { encodeChange } from "../../../shared/crdt/change.ts";
import type { Claim } from "../../ports/region.ts";
import type { MetadataReader } from "../../storage/reader/metadata-reader.ts";

/** Encodes the registers of those tags that have ever been written, for a peer to merge. */
export async function tagChanges(reader: MetadataReader, { repo, tags }: Claim): Promise<readonly Uint8Array[]> {
  const changes: Uint8Array[] = [];
  for (const { tag } of tags) {
    const key = { kind: "tag", repo, tag } as const;
    const register = await reader.register(key);
    if (register.versions.length > 0) changes.push(encodeChange({ key, register, content: undefined }));
  }
  return changes;
}
