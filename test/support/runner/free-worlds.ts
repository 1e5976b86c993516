/** Runs before every file of simulations. Files share a process, which would otherwise keep the worlds of them all. */
import { afterAll } from "vitest";
import { abortListenerScope } from "../../../cluster-sim/abort-listeners.ts";

const scope = abortListenerScope();
afterAll(() => scope[Symbol.dispose]());
