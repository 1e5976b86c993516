import { X509Certificate } from "node:crypto";
import type { PeerCertificate } from "node:tls";
import { hostnameOf } from "../../../shared/host-port.ts";
import { certificateAt, type OwnedCertificate } from "../../../shared/status/certificates.ts";
import { type Chain, registryDates } from "../../platform/tls/chain.ts";

/** A root is its own `issuerCertificate`, and a certificate whose issuer is unknown has none. */
type LinkedCertificate = PeerCertificate & { readonly issuerCertificate?: LinkedCertificate };

/** Collects TLS server certificates by host (`holder`). Only a client can see a proxy's certificate. */
export class ObservedCertificates {
  readonly #chains = new Map<string, { readonly holder: string; readonly chain: Chain }>();

  readonly onCertificate = (holder: string, certificate: LinkedCertificate): void => {
    this.#chains.getOrInsertComputed(`${holder} ${certificate.fingerprint256}`, () => ({
      holder,
      chain: chainOf(certificate),
    }));
  };

  /** Returns a verified chain of `host`, which may have a port, up to the trusted CA. */
  chainAt(host: string): Chain | undefined {
    const name = hostnameOf(new URL(`https://${host}`));
    return this.#chains.values().find(({ holder }) => holder === name)?.chain;
  }

  /** Omits certificates that are not currently valid: the handshake succeeded, so it did not need them. */
  list(): readonly OwnedCertificate[] {
    return [...this.#chains.values()]
      .flatMap(({ holder, chain }) =>
        registryDates(chain).map((dates) => ({ ...certificateAt(dates, Date.now()), holder })),
      )
      .filter(({ state }) => state === "valid" || state === "expiring");
  }
}

function chainOf(certificate: LinkedCertificate): Chain {
  const { issuerCertificate: issuer = certificate } = certificate;
  return [new X509Certificate(certificate.raw), ...(issuer === certificate ? [] : chainOf(issuer))];
}
