/** The data directory can't be used as it is. The message says why and, after a semicolon, what to do. */
export class DataDirectoryError extends Error {
  override readonly name = "DataDirectoryError";
}
