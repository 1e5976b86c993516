/**
 * Finds the robot accounts whose tokens expire soon or have just expired, for `meridian status` and a metric, so that
 * an operator renews them in time. A token that a renewal has replaced is left out: that token is meant to expire.
 */
import type { Telemetry } from "../../ports/telemetry.ts";
import type { AccountSnapshot } from "./account-directory.ts";

/** How long before and after its expiry a robot is listed, as in the alert MeridianRobotExpiring. */
const WARNING_MS = 14 * 86_400_000;

export type RobotExpiry = { readonly name: string; readonly expiresMs: number };

/** Returns expiry times, the earliest first. A robot that was renewed concurrently has one entry per renewal. */
function robotExpiries({ credentials }: AccountSnapshot): readonly RobotExpiry[] {
  return credentials
    .flatMap(({ name, kind, expiresMs, isReplaced }) =>
      kind === "robot" && expiresMs !== undefined && isReplaced !== true ? { name, expiresMs } : [],
    )
    .toSorted((left, right) => left.expiresMs - right.expiresMs);
}

export function expiringRobots(accounts: AccountSnapshot, nowMs: number): readonly RobotExpiry[] {
  return robotExpiries(accounts).filter(({ expiresMs }) => Math.abs(expiresMs - nowMs) < WARNING_MS);
}

/** Omits robot names, as metrics are public. Two series keep an expired robot from masking the next expiry. */
export function measureRobotExpiry(accounts: AccountSnapshot, nowMs: number, telemetry: Telemetry): void {
  const seconds = robotExpiries(accounts).map(({ expiresMs }) => expiresMs / 1000);
  const next = seconds.find((at) => at > nowMs / 1000);
  const last = seconds.findLast((at) => at <= nowMs / 1000);
  telemetry.set("meridian_robot_expiry_timestamp_seconds", { state: "valid" }, next);
  telemetry.set("meridian_robot_expiry_timestamp_seconds", { state: "expired" }, last);
}
