/**
 * Parses human-readable sizes and durations. As in Kubernetes, `4M` is 4,000,000 bytes and `4Mi` 4,194,304; a
 * duration may join several units (`1h30m`).
 */
const KIB = 1024;
const KILO = 1000;
export const DAY_MS = 86_400_000;

const SIZE_UNITS: ReadonlyMap<string, number> = new Map([
  ["", 1],
  ["k", KILO],
  ["K", KILO],
  ["M", KILO ** 2],
  ["G", KILO ** 3],
  ["T", KILO ** 4],
  ["Ki", KIB],
  ["Mi", KIB ** 2],
  ["Gi", KIB ** 3],
  ["Ti", KIB ** 4],
]);

const DURATION_UNITS: ReadonlyMap<string, number> = new Map([
  ["ms", 1],
  ["s", 1000],
  ["m", 60_000],
  ["h", 3_600_000],
  ["d", DAY_MS],
]);

const LENGTH_MAX = 64;
const SIZE = /^([0-9]+(?:\.[0-9]+)?)(?: ?(?=[A-Za-z])([kKMGT]i?)?B?)?$/;
const DURATION_PART = /([0-9]+(?:\.[0-9]+)?)(ms|s|m|h|d)/y;

/**
 * Returns bytes, rounded to a whole number; `undefined` when `text` is not a size such as `4MiB`, `10Gi`,
 * `500 MB` or `4096`.
 */
export function parseSize(text: string): number | undefined {
  if (text.length > LENGTH_MAX) return undefined;
  const [, count, name] = SIZE.exec(text) ?? [];
  const unit = SIZE_UNITS.get(name ?? "");
  return unit === undefined ? undefined : toSafeInteger(Number(count) * unit);
}

/**
 * Returns milliseconds, rounded; `undefined` when `text` is anything but numbers with units, such as `30s`, `250ms` or
 * `1h30m`.
 */
export function parseDuration(text: string): number | undefined {
  if (text.length === 0 || text.length > LENGTH_MAX) return undefined;
  let sumMs = 0;
  let at = 0;
  while (at < text.length) {
    DURATION_PART.lastIndex = at;
    const [part, count, name] = DURATION_PART.exec(text) ?? [];
    const unitMs = DURATION_UNITS.get(name ?? "");
    if (part === undefined || unitMs === undefined) return undefined;
    sumMs += Number(count) * unitMs;
    at += part.length;
  }
  return toSafeInteger(sumMs);
}

function toSafeInteger(value: number): number | undefined {
  const rounded = Math.round(value);
  return Number.isSafeInteger(rounded) ? rounded : undefined;
}
