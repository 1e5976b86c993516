/** Closes scans that may not have been started: such a scan holds its snapshot until it is iterated and exited. */
export async function closeScans(scans: readonly AsyncIterable<unknown>[]): Promise<void> {
  for (const rows of scans) for await (const _ of rows) break;
}
