import type { AddressState } from "./address-state.ts";
import type { Address, HandshakeInfo } from "./reachability-io.ts";

/**
 * The addresses to which this node sends handshakes, in the order in which they were added. They are also indexed by
 * the name of the node that answered there last, because every call from a peer and every heartbeat looks one up.
 */
export class AddressBook<Info extends HandshakeInfo> {
  readonly #byAddress = new Map<Address, AddressState<Info>>();
  readonly #byName = new Map<string, readonly AddressState<Info>[]>();

  get size(): number {
    return this.#byAddress.size;
  }

  all(): readonly AddressState<Info>[] {
    return [...this.#byAddress.values()];
  }

  at(address: Address): AddressState<Info> | undefined {
    return this.#byAddress.get(address);
  }

  /** Returns every address at which the node called `node` was the last to answer. */
  withName(node: string): readonly AddressState<Info>[] {
    return this.#byName.get(node) ?? [];
  }

  /** Adds an address at which no node has answered yet. */
  add(member: AddressState<Info>): void {
    this.#byAddress.set(member.address, member);
  }

  remove(member: AddressState<Info>): void {
    this.#byAddress.delete(member.address);
    this.#unindex(member);
  }

  /** Records which node has answered at an address. */
  identify(member: AddressState<Info>, info: Info): void {
    const isRenamed = member.info?.node !== info.node;
    if (isRenamed) this.#unindex(member);
    member.info = info;
    if (!isRenamed) return;
    const isFirst = !this.#byName.has(info.node);
    this.#byName.set(info.node, isFirst ? [member] : this.all().filter((one) => one.info?.node === info.node));
  }

  #unindex(member: AddressState<Info>): void {
    if (member.info === undefined) return;
    const { node } = member.info;
    const others = this.withName(node).filter((one) => one !== member);
    if (others.length > 0) this.#byName.set(node, others);
    else this.#byName.delete(node);
  }
}
