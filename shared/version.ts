/** The version that `meridian version` prints and nodes advertise. A test compares it with package.json. */
export const VERSION = "0.5.0";
