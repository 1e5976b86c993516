/** Where an isolated node asks another, on the registry port, whether that one reaches a member. */
export const REACH_CHECK_PATH = "/healthz/peers";
/** Holds the answer, `true` or `false`. The status is always 200, because load balancers count a 503 as a failure. */
export const REACHES_MEMBER_HEADER = "Meridian-Reaches-Member";
