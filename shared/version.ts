/** The version that `meridian version` prints and nodes advertise. A test compares it with package.json. */
export const VERSION = "0.7.0";

/** Sent with every outbound request. Common firewalls refuse requests without one. */
export const USER_AGENT = `meridian/${VERSION}`;

/** The Node that this release is tested with, and that its packages and its image contain. */
export const NODE_VERSION = "26.15.1";

/** Compares two versions of the form `26.15.1`. */
export function isOlderVersion(version: string, other: string): boolean {
  return version.localeCompare(other, "en", { numeric: true }) < 0;
}
