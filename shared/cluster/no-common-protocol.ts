/**
 * The error for a caller that shares no protocol version with a node. The caller learns the node's name and versions
 * only by parsing this text. Every release sends it, so it must not change.
 */
type NodeVersions = { readonly node: string; readonly protocol: { readonly min: number; readonly max: number } };

const REFUSAL = /^no protocol version in common: (\S{1,255}) speaks (\d{1,9}) to (\d{1,9}), /;

export function noCommonProtocol({ node, protocol: ours }: NodeVersions, caller: NodeVersions): string {
  const { protocol: theirs } = caller;
  return `no protocol version in common: ${node} speaks ${ours.min} to ${ours.max}, ${caller.node} ${theirs.min} to ${theirs.max}`;
}

/** Parses the rejecting node's name and versions from the error; `undefined` for any other text. */
export function parseNoCommonProtocol(message: string): NodeVersions | undefined {
  const [, node, min, max] = REFUSAL.exec(message) ?? [];
  return node === undefined ? undefined : { node, protocol: { min: Number(min), max: Number(max) } };
}
