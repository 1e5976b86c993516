/**
 * Reaches an HTTPS server of this machine through loopback, because a VM behind NAT often cannot connect to its own
 * public address. The certificate is still verified for the public name.
 */
import { type ConnectionOptions, checkServerIdentity } from "node:tls";
import { buildConnector } from "undici";
import { hostnameOf } from "../../../shared/host-port.ts";
import { codeOf } from "../system/system-error.ts";

type Settings = Pick<ConnectionOptions, "secureContext" | "checkServerIdentity"> & { readonly timeout?: number };

/** Falls back to the public address: the server may listen only there, or have moved to another machine. */
export function localConnector(url: URL, settings: Settings): buildConnector.connector {
  const check = settings.checkServerIdentity ?? checkServerIdentity;
  const connect = buildConnector({
    ...settings,
    checkServerIdentity: (_host, certificate) => check(hostnameOf(url), certificate),
  });
  return (target, done) => {
    connect({ ...target, hostname: "127.0.0.1" }, (...local) => {
      if (local[0] === null) {
        done(...local);
        return;
      }
      connect(target, (...remote) => {
        // If both fail, a bad certificate on loopback explains more than a timeout.
        const result = remote[0] === null || codeOf(local[0]) === "ECONNREFUSED" ? remote : local;
        done(...result);
      });
    });
  };
}
