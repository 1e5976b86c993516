/** The version that `meridian version` prints and nodes advertise. A test compares it with package.json. */
export const VERSION = "0.8.0";

/** Sent with every outbound request. Common firewalls refuse requests without one. */
export const USER_AGENT = `meridian/${VERSION}`;

/** The Node that this release requires, and that its packages and its image contain. */
export const NODE_VERSION = "26.15.1";
