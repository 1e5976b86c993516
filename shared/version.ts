/** Version that `meridian version` prints and nodes tell each other; a test holds it equal to that of package.json. */
export const VERSION = "0.3.0";
