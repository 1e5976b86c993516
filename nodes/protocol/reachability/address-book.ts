import type { Member } from "./address-state.ts";
import type { Address, Introduction } from "./reachability-io.ts";

/**
 * The addresses to which this node sends handshakes, in the order in which they were added. They are also indexed by
 * the name of the node that answered there last, because every call from a peer and every heartbeat looks one up.
 */
export class AddressBook<Said extends Introduction> {
  readonly #byAddress = new Map<Address, Member<Said>>();
  readonly #byName = new Map<string, readonly Member<Said>[]>();

  get size(): number {
    return this.#byAddress.size;
  }

  all(): readonly Member<Said>[] {
    return [...this.#byAddress.values()];
  }

  at(address: Address): Member<Said> | undefined {
    return this.#byAddress.get(address);
  }

  /** Returns every address at which the node called `node` was the last to answer. */
  called(node: string): readonly Member<Said>[] {
    return this.#byName.get(node) ?? [];
  }

  /** Adds an address at which no node has answered yet. */
  add(member: Member<Said>): void {
    this.#byAddress.set(member.address, member);
  }

  remove(member: Member<Said>): void {
    this.#byAddress.delete(member.address);
    this.#unindex(member);
  }

  /** Records which node has answered at an address. */
  identify(member: Member<Said>, said: Said): void {
    const isRenamed = member.said?.node !== said.node;
    if (isRenamed) this.#unindex(member);
    member.said = said;
    if (!isRenamed) return;
    const isFirst = !this.#byName.has(said.node);
    this.#byName.set(said.node, isFirst ? [member] : this.all().filter((one) => one.said?.node === said.node));
  }

  #unindex(member: Member<Said>): void {
    if (member.said === undefined) return;
    const { node } = member.said;
    const others = this.called(node).filter((one) => one !== member);
    if (others.length > 0) this.#byName.set(node, others);
    else this.#byName.delete(node);
  }
}
