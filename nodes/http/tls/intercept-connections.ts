import type { Server, Socket } from "node:net";

/** Has `intercept` see each connection first. The server's own listener, which starts to read, runs only on `proceed`. */
export function interceptConnections(server: Server, intercept: (socket: Socket, proceed: () => void) => void): void {
  const listeners = server.listeners("connection");
  server.removeAllListeners("connection");
  server.on("connection", (socket: Socket) =>
    intercept(socket, () => {
      for (const listener of listeners) listener.call(server, socket);
    }),
  );
}
