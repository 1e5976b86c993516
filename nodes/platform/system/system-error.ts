/** The code of an error of the operating system or of a package, such as `ENOENT`. */
export function codeOf(error: unknown): string | undefined {
  if (!(error instanceof Error) || !("code" in error)) return undefined;
  return typeof error.code === "string" ? error.code : undefined;
}

/** Resolves with `undefined` when `action` fails because its file or directory does not exist. */
export async function unlessMissing<Value>(action: Promise<Value>): Promise<Value | undefined> {
  try {
    return await action;
  } catch (cause) {
    if (codeOf(cause) === "ENOENT") return undefined;
    throw cause;
  }
}

/** A worker thread's system error, rebuilt from plain data, because structured cloning would drop its `code`. */
export class ThreadError extends Error {
  override readonly name = "ThreadError";
  readonly code: string | undefined;

  constructor(code: string | undefined, message: string) {
    super(message);
    this.code = code;
  }
}
