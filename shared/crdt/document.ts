/**
 * Cluster-wide JSON documents, each a register named by a collection and a name. Readers get every concurrent version,
 * because the latest is not always the safe one: a restriction must hold even if its timestamp is older.
 */

import type { Static, TSchema } from "typebox";
import { Compile, type Validator } from "typebox/schema";
import { formatSize } from "../format.ts";
import { invariant } from "../invariant.ts";
import { RegistryError } from "../oci/errors.ts";
import { isRepositoryName } from "../oci/reference.ts";
import { unlessInvalid } from "../unless.ts";
import type { Register, RegisterKey, RegisterValue, Version } from "./register.ts";
import { latestFirst } from "./register.ts";
import { isDocumentName } from "./register-kinds.ts";

/** A register is sent in one message, which must fit many concurrent versions. */
export const DOCUMENT_BYTES_MAX = 256 * 1024;

export type Collection<Value> = { readonly name: string; readonly isValue: (json: unknown) => json is Value };

/** `schema` should allow unknown keys, so that later releases can add some. */
export function defineCollection<Schema extends TSchema>(name: string, schema: Schema): Collection<Static<Schema>> {
  invariant(isRepositoryName(name), "a collection is named like a repository");
  // Compiled, because interpreting the schema would dominate the cost of reading a scan verdict.
  let validator: Validator<Schema> | undefined;
  const isValue = (json: unknown): json is Static<Schema> => {
    validator ??= Compile(schema);
    return validator.Check(json);
  };
  return { name, isValue };
}

export type DocumentVersion<Value> = Omit<Version, "value"> & {
  /** `undefined` for a delete, and for a value that does not match the collection's schema. */
  readonly value: Value | undefined;
};

export type ClusterDocument<Value> = {
  readonly name: string;
  /** The winner's value. */
  readonly value: Value | undefined;
  /** Concurrent versions, the winner first; none if the document was never written. */
  readonly versions: readonly DocumentVersion<Value>[];
};

export function documentOf<Value>(
  collection: Collection<Value>,
  name: string,
  register: Register,
): ClusterDocument<Value> {
  const versions = latestFirst(register).map(({ value, ...version }) => {
    const json = value.kind === "document" ? unlessInvalid((): unknown => JSON.parse(value.json)) : undefined;
    return { ...version, value: collection.isValue(json) ? json : undefined };
  });
  return { name, value: versions[0]?.value, versions };
}

export function hasLiveVersion({ versions }: ClusterDocument<unknown>): boolean {
  return versions.some(({ value }) => value !== undefined);
}

/** @throws {RegistryError} `NAME_INVALID` */
export function documentKey(collection: Collection<unknown>, name: string): RegisterKey {
  if (isDocumentName(name)) return { kind: "document", collection: collection.name, name };
  throw new RegistryError("NAME_INVALID", undefined, {
    message: "the name is empty, too long, or has control characters",
  });
}

/** @throws {RegistryError} `SIZE_INVALID` (413) */
export function documentValue<Value>(collection: Collection<Value>, value: Value): RegisterValue {
  const json = JSON.stringify(value);
  invariant(collection.isValue(JSON.parse(json)), "a document matches the schema of its collection");
  if (Buffer.byteLength(json) <= DOCUMENT_BYTES_MAX) return { kind: "document", json };
  const message = `the document is larger than ${formatSize(DOCUMENT_BYTES_MAX)}`;
  throw new RegistryError("SIZE_INVALID", undefined, { status: 413, message });
}
