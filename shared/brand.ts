declare const brand: unique symbol;

/**
 * A nominal type for a validated value. Only type guards in the file that defines the type create one, never a cast, so
 * a `Digest` is always a string that was parsed.
 */
export type Brand<Value, Name extends string> = Value & { readonly [brand]: Name };
