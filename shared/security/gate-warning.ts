/** Begins the `Warning` header of an image that the gate serves only for now, which the CLI shows. */
export const GATE_WARNING = "the security policy";
