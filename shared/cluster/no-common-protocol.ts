/**
 * The refusal of a caller with which a node shares no version of the protocol. Its text is all that the caller learns of
 * that node. Every release sends this very text, so it must not change.
 */
type Speaker = { readonly node: string; readonly protocol: { readonly min: number; readonly max: number } };

const REFUSAL = /^no protocol version in common: (\S{1,255}) speaks (\d{1,9}) to (\d{1,9}), /;

export function noCommonProtocol({ node, protocol: ours }: Speaker, caller: Speaker): string {
  const { protocol: theirs } = caller;
  return `no protocol version in common: ${node} speaks ${ours.min} to ${ours.max}, ${caller.node} ${theirs.min} to ${theirs.max}`;
}

/** Returns the node that has refused; `undefined` for any other text. */
export function refuserIn(message: string): Speaker | undefined {
  const [, node, min, max] = REFUSAL.exec(message) ?? [];
  return node === undefined ? undefined : { node, protocol: { min: Number(min), max: Number(max) } };
}
