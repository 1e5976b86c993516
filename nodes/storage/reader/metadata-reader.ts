/**
 * Reads the rows and interprets them. `Metadata.reader` shows what is durable. A transaction of the writer has the same
 * methods, and sees its own writes.
 */

import { decodeRegister } from "../../../shared/crdt/change.ts";
import { type ClusterDocument, type Collection, documentOf, hasLiveVersion } from "../../../shared/crdt/document.ts";
import { nameInScope } from "../../../shared/crdt/register-kinds.ts";
import * as keys from "../schema/keys.ts";
import { BlobQueries } from "./blob-queries.ts";
import { NodeState } from "./node-state.ts";

export type { Conflict, TagState } from "./image-queries.ts";

export class MetadataReader extends BlobQueries {
  get nodeState(): NodeState {
    return new NodeState(this.view);
  }

  async document<Value>(collection: Collection<Value>, name: string): Promise<ClusterDocument<Value>> {
    return documentOf(collection, name, await this.register({ kind: "document", collection: collection.name, name }));
  }

  /** Yields the documents that have a live version, in byte order of their names. */
  async *documents<Value>(
    collection: Collection<Value>,
    range: keys.DocumentRange = {},
  ): AsyncIterable<ClusterDocument<Value>> {
    const rows = this.view.rows(keys.documentsOf(collection.name, range), { reverse: range.reverse ?? false });
    for await (const { key, value } of rows) {
      const document = documentOf(collection, nameInScope(keys.registerOfRow(key)), decodeRegister(value));
      if (hasLiveVersion(document)) yield document;
    }
  }
}
