/** A function without its first parameter, the dependencies, which `bind` has supplied. */
export type Bound<Operation> = Operation extends (deps: never, ...args: infer Args) => infer Result
  ? (...args: Args) => Result
  : never;

export function bind<Deps, Args extends unknown[], Result>(
  operation: (deps: Deps, ...args: Args) => Result,
  deps: NoInfer<Deps>,
): (...args: Args) => Result {
  return (...args) => operation(deps, ...args);
}
