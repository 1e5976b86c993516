/** The wording that `meridian usage` and the console's Storage page share. */
import type { UsageJson } from "../api/usage.ts";

export const STORED_COLUMNS = [
  { key: "requiredBytes", label: "Required" },
  { key: "cacheBytes", label: "Cache" },
  { key: "trashBytes", label: "Trash" },
  { key: "uploadBytes", label: "Uploads" },
  { key: "otherBytes", label: "Other" },
  { key: "totalBytes", label: "Total" },
  { key: "freeBytes", label: "Disk free" },
] as const;

export const STORED_LEGEND =
  "The policy keeps required copies; the cache may be evicted. Other is mostly metadata and the disk reserve.";

export function untaggedShare({ sizeBytes, untaggedBytes }: UsageJson["repositories"][number]): string {
  return `${sizeBytes === 0 ? 0 : Math.round((100 * untaggedBytes) / sizeBytes)}%`;
}
