/**
 * Ports for a lab. A user gets the same memorable ones each time, all moved by one offset when one of them is taken. A
 * test gets any that are free, below the range from which the system takes ports for outgoing connections: otherwise an
 * unrelated connection could take the port of a node while that restarts.
 *
 * A port looks free before its node listens, and while that restarts. So it is reserved by binding the UDP port of the
 * same number: a lock that all processes and users share, and that the kernel releases however its owner ends.
 */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

const LOOPBACK = "127.0.0.1";
const FREE_FROM = 16_000;
const FREE_TO = 28_000;
const OFFSET_STEP = 10;
const OFFSET_MAX = 500;

/** Port numbers of a lab. Each list has one for each node, in the order of the nodes. */
export type LabPorts = {
  readonly registries: readonly number[];
  readonly peers: readonly number[];
  readonly ops: readonly number[];
  /** One for each region, if they were asked for. Without them a front takes any free ports. */
  readonly fronts: readonly number[];
  readonly control: number;
  /** How far all ports were moved because a usual one was taken. */
  readonly offset: number;
  /** No other caller gets these ports until this is disposed, or the process ends. */
  readonly reservation: AsyncDisposableStack;
};

/**
 * Returns ports for registries from `base + 1`, for peers from `base + 2001`, for ops from `base + 4001`, for
 * fronts from `base + 201`, and `base + 100` for control.
 * @throws when some of them are taken at every offset up to 500.
 */
export async function defaultPorts(base: number, nodeCount: number, frontCount = 0): Promise<LabPorts> {
  for (let offset = 0; offset <= OFFSET_MAX; offset += OFFSET_STEP) {
    const from = (start: number, length = nodeCount): readonly number[] =>
      Array.from({ length }, (_, index) => base + offset + start + index + 1);
    const ports = {
      registries: from(0),
      peers: from(2000),
      ops: from(4000),
      fronts: from(200, frontCount),
      control: base + offset + 100,
      offset,
    };
    await using reservation = new AsyncDisposableStack();
    const all = [...ports.registries, ...ports.peers, ...ports.ops, ...ports.fronts, ports.control];
    if (await reserveAll(all, reservation)) return { ...ports, reservation: reservation.move() };
  }
  throw new Error(`no free ports for ${nodeCount} nodes from ${base} to ${base + OFFSET_MAX}`);
}

export async function anyPorts(nodeCount: number): Promise<LabPorts> {
  const [count, range] = [3 * nodeCount + 1, FREE_TO - FREE_FROM];
  // From a random place, so that a port is not reused at once while clients of its last owner still call it.
  const first = Math.floor(Math.random() * range);
  const found: number[] = [];
  await using reservation = new AsyncDisposableStack();
  for (let step = 0; found.length < count; step += 1) {
    if (step === range) throw new Error(`no ${count} free ports from ${FREE_FROM} to ${FREE_TO}`);
    const port = FREE_FROM + ((first + step) % range);
    if (await reserve(port, reservation)) found.push(port);
  }
  const [control = 0, ...others] = found;
  return {
    registries: others.slice(0, nodeCount),
    peers: others.slice(nodeCount, 2 * nodeCount),
    ops: others.slice(2 * nodeCount),
    fronts: [],
    control,
    offset: 0,
    reservation: reservation.move(),
  };
}

async function reserveAll(ports: readonly number[], reservation: AsyncDisposableStack): Promise<boolean> {
  for (const port of ports) if (!(await reserve(port, reservation))) return false;
  return true;
}

async function reserve(port: number, reservation: AsyncDisposableStack): Promise<boolean> {
  await using attempt = new AsyncDisposableStack();
  const lock = attempt.use(createSocket("udp4").unref());
  try {
    // The lock comes first: trying a port that another has reserved could make its node fail to listen.
    await once(lock.bind({ address: LOOPBACK, port, exclusive: true }), "listening");
    const server = createServer((socket) => socket.destroy()).listen({ host: LOOPBACK, port, exclusive: true });
    await once(server, "listening");
    await once(server.close(), "close");
  } catch {
    return false;
  }
  reservation.use(attempt.move());
  return true;
}
