/**
 * The only way out of a site's network namespace, as two programs. `proxy SOCKET ADDRESS` runs outside: it tunnels
 * CONNECT to that loopback address, and prints each target. `door SOCKET PORT` runs inside, and leads a port to it.
 */
import { createServer } from "node:http";
import { connect } from "node:net";
import { startRelay } from "./relay.ts";

const [role, path = "", place = ""] = process.argv.slice(2);

if (role === "door") await startRelay({ host: "127.0.0.1", port: Number(place) }, { path });
else {
  const proxy = createServer((_, response) => response.writeHead(405).end());
  proxy.on("connect", ({ url = "" }, near) => {
    process.stdout.write(`${url}\n`);
    const far = connect({ host: place, port: Number(url.split(":").at(-1)) }, () => {
      near.write("HTTP/1.1 200 OK\r\n\r\n");
      near.pipe(far).pipe(near);
    });
    far.on("error", () => near.destroy());
    near.on("error", () => far.destroy());
  });
  proxy.listen({ path });
}
