import { once } from "node:events";
import { CallCredentials, ChannelCredentials, type experimental } from "@grpc/grpc-js";

import type { StartTls } from "./link-tls.ts";

/** @throws unless the built-in credentials of grpc-js still have the private methods that `GrpcCredentials` overrides. */
export function checkGrpcCredentials(builtIn: object = ChannelCredentials.createInsecure()): void {
  const missing = Object.getOwnPropertyNames(GrpcCredentials.prototype).filter((name) => !(name in builtIn));
  if (missing.length === 0) return;
  throw new Error(`peers.tls cannot work with this version of @grpc/grpc-js, which has no ${missing.join(", ")}`);
}

/** Lets grpc-js use the same TLS handshake as all other peer connections. Its own would not say why one failed. */
export class GrpcCredentials extends ChannelCredentials {
  readonly #startTls: StartTls;

  constructor(startTls: StartTls) {
    super();
    this.#startTls = startTls;
  }

  _isSecure(): boolean {
    return true;
  }

  _equals(other: ChannelCredentials): boolean {
    return other === this;
  }

  _createSecureConnector(): experimental.SecureConnector {
    return {
      connect: async (plain) => {
        const socket = this.#startTls(plain);
        // grpc-js notices the end of the socket, but does not listen for its errors at all times.
        socket.on("error", () => socket.destroy());
        await once(socket, "secureConnect");
        return { socket, secure: true };
      },
      waitForReady: async () => await Promise.resolve(),
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => undefined,
    };
  }
}
