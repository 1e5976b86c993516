/** The end of the `Warning` with which a node marks a tag read that may lack writes, and by which the CLI knows it. */
export const STALENESS_WARNING = "may be stale: changes from parts of the cluster may not have arrived";
