/** The path on the registry port at which an isolated node checks whether another node can reach any member. */
export const REACH_CHECK_PATH = "/healthz/peers";
/** Holds the answer, `true` or `false`. The status is always 200, because load balancers count a 503 as a failure. */
export const REACHES_MEMBER_HEADER = "Meridian-Reaches-Member";
