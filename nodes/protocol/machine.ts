/**
 * Sans-IO state machines. Each subtle decision of a node (whether a peer can be reached, what to request from which
 * peer, when to retry) is made by a state machine: a plain object that takes an input and returns effects. It owns no
 * clock, promise, socket or randomness. Time comes as a number inside an input, randomness as a fraction. So a whole
 * cluster of machines runs in a simulator as it runs in production, a test is a table of inputs and effects, and a
 * schedule that failed once can be replayed.
 *
 * The alternative, code that awaits in the middle of a decision, is shorter. But at each `await` the state may
 * change, and those interleavings cannot be enumerated or replayed.
 *
 * Source: the `Ready` structure of etcd's raft; "sans-IO" of the Python network community.
 */

/**
 * `step` is synchronous and total: it accepts any input in any state, and returns no effects when there is nothing to
 * do.
 *
 * Ordering: the driver performs the effects of one step in the order listed, before it feeds the next input. An effect
 * that takes long is only *begun* in that order, and its outcome comes back as an input. So anything that must be
 * durable before peers learn of it takes two steps: the first decides to save it, and only the input that says "it is
 * saved" lets the machine send it.
 */
export type Machine<Input, Effect> = {
  readonly step: (input: Input) => readonly Effect[];
};
