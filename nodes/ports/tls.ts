/** Contents of PEM files. `ca` is set for mutual TLS. */
export type TlsMaterial = { readonly cert: string; readonly key: string; readonly ca?: string };

/** All options of a TLS context. Node resets any that a renewal omits, so each renewal includes the ciphers. */
export type TlsOptions = TlsMaterial & { readonly ciphers?: string };

/** A certificate that may be replaced while the node runs. Open connections keep the one they began with. */
export type TlsSource = {
  readonly current: () => TlsOptions;
  readonly onChange: (listener: (options: TlsOptions) => void) => void;
};
