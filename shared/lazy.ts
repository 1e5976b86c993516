/** A value that is created at its first use, such as a client whose modules most nodes need not load. */
export class Lazy<Value> {
  readonly #create: () => Promise<Value>;
  #loading: Promise<Value> | undefined;
  #loaded: Value | undefined;

  constructor(create: () => Promise<Value>) {
    this.#create = create;
  }

  static of<Value>(value: Value): Lazy<Value> {
    const lazy = new Lazy(async () => value);
    lazy.#loaded = value;
    return lazy;
  }

  /** `undefined` until a `load` has succeeded. */
  get loaded(): Value | undefined {
    return this.#loaded;
  }

  /** Concurrent calls share one creation. After a failure, such as a lack of file descriptors, the next call tries again. */
  async load(): Promise<Value> {
    try {
      this.#loading ??= this.#create();
      this.#loaded = await this.#loading;
      return this.#loaded;
    } catch (cause) {
      this.#loading = undefined;
      throw cause;
    }
  }
}
