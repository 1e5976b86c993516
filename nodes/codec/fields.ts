/** Parsers for common message fields. All input is validated, to reject buggy or incompatible peers at the boundary. */
import { isOrigin, type Origin } from "../../shared/cluster/identity.ts";
import { type Digest, isDigest } from "../../shared/oci/digest.ts";

/** A message that breaks the rules of the .proto files. A bad version vector is a `MalformedBytesError` instead. */
export class MalformedMessageError extends Error {
  override readonly name = "MalformedMessageError";
}

/** Bytes that cannot be deserialised at all. */
export class InvalidProtobufError extends MalformedMessageError {}

/** Returns a view of `buffer` as a plain `Uint8Array`, which the rest of the node compares and stores. */
export function bytes(buffer: Buffer): Uint8Array {
  return new Uint8Array(buffer.buffer, buffer.byteOffset, buffer.length);
}

export function jsonToMessage(value: unknown): { readonly json: string } {
  return { json: JSON.stringify(value) };
}

/** `subject` names the field in an error, such as "a report". */
export function decodeJson<Value>(json: string, isValid: (value: unknown) => value is Value, subject: string): Value {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch (cause) {
    throw new MalformedMessageError(`${subject} is no JSON`, { cause });
  }
  if (isValid(value)) return value;
  throw new MalformedMessageError(`${subject} does not fit its schema`);
}

export function required<Value>(value: Value | null | undefined, errorMessage: string): Value {
  if (value === null || value === undefined) throw new MalformedMessageError(errorMessage);
  return value;
}

export function decodeDigest(text: string): Digest {
  if (isDigest(text)) return text;
  throw new MalformedMessageError("a message names no digest that this node supports");
}

export function decodeOrigin(text: string): Origin {
  if (isOrigin(text)) return text;
  throw new MalformedMessageError("a message names no origin");
}

/** Parses a uint64 from its decimal string. Values above 2^53 - 1 round to unsafe integers, and so are rejected. */
export function integer(text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value >= 0) return value;
  throw new MalformedMessageError("a number is out of range");
}

export function milliseconds(value: number): number {
  if (Number.isFinite(value) && value >= 0) return value;
  throw new MalformedMessageError("a time is not a number of milliseconds");
}
