/**
 * `TLS_THREADS=2,0` runs our node once for each value of `tls.threads`, in the same rounds. `RELEASED=1` adds the last
 * release.
 */
import process from "node:process";
import { OWN, OWN_VERSIONS, OWN_WITH_THREADS, RELEASED } from "./contestants.ts";

export type TlsVariant = { readonly name: string; readonly threads?: number };

export function tlsVariants(): readonly TlsVariant[] {
  return [...threadVariants(), ...(OWN_VERSIONS.includes(RELEASED) ? [{ name: RELEASED }] : [])];
}

/** @throws unless the variable has different whole numbers. Without it, the node chooses. */
function threadVariants(): readonly TlsVariant[] {
  const text = process.env["TLS_THREADS"] ?? "";
  if (text === "") return [{ name: OWN }];
  const values = text.split(",");
  if (!values.every((value) => /^\d+$/.test(value)) || new Set(values).size < values.length) {
    throw new Error(`TLS_THREADS: \`${text}\` is no list of different numbers, such as 2,0`);
  }
  return values.map((value) => ({ name: `${OWN_WITH_THREADS}${value}`, threads: Number(value) }));
}
