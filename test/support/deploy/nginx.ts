import { NGINX_EVENTS } from "../../../nodes/cli/config/balancer/nginx.ts";

const TEMPORARY_FOLDERS = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];

/** Lets a location pass on both requests and WebSocket upgrades. */
export const WEBSOCKET_PROXY =
  "proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;";

/** Returns a main configuration for one nginx process that writes only below its prefix. */
export function nginxMainFile(http: string): string {
  const temporary = TEMPORARY_FOLDERS.map((name) => `${name}_temp_path nginx-${name};`).join(" ");
  // The default group of some builds does not exist on Debian. Without root, nginx ignores `user`.
  const main = `user root; error_log stderr; daemon off; master_process off; pid nginx.pid; ${NGINX_EVENTS}`;
  // Before 1.23.4, nginx offers TLS 1.3 only if the main configuration says so, as Debian's does.
  const protocols = "ssl_protocols TLSv1.2 TLSv1.3;";
  return `${main} http { access_log off; ${protocols} ${temporary}\n${http} }`;
}
