import { UPLOAD_SESSIONS_MAX } from "../../../shared/limits.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Timer } from "../../ports/timers.ts";
import type { Blobs } from "../blobs/blobs.ts";
import { closeFile, type UploadSession } from "./upload-sessions.ts";

/** A session's file is closed after this idle time. If the client resumes, the file is reopened and hashed again. */
const UPLOAD_FILE_IDLE_MS_MAX = 60 * 1000;

type IdleFilesDeps = Pick<Ports, "timers" | "telemetry"> & {
  readonly blobs: Pick<Blobs, "handleDiskError">;
  readonly idleFilesMax?: number;
};

/** Keeps the files of upload sessions open between requests, with an idle timeout and an LRU limit. */
export class IdleFiles {
  readonly #deps: IdleFilesDeps;
  /** The idle timer of each session, least recently used first. */
  readonly #timers = new Map<UploadSession, Timer>();

  constructor(deps: IdleFilesDeps) {
    this.#deps = deps;
  }

  add(session: UploadSession): void {
    const { timers, idleFilesMax = UPLOAD_SESSIONS_MAX } = this.#deps;
    const timer = timers.after(UPLOAD_FILE_IDLE_MS_MAX, () => this.#close(session));
    const [oldest = session] = this.#timers.set(session, timer).keys();
    if (this.#timers.size > idleFilesMax) this.#close(oldest);
  }

  /** Stops tracking the session, without closing its file. */
  delete(session: UploadSession): void {
    this.#timers.get(session)?.cancel();
    this.#timers.delete(session);
  }

  #close(session: UploadSession): void {
    const { blobs, telemetry } = this.#deps;
    this.delete(session);
    // Not awaited, because a new request may hold the session. `Uploads.close` waits for the session's queue.
    session.queue
      .run(async () => await closeFile(session))
      .catch((error: unknown) =>
        telemetry.log("warn", "could not close the file of an idle upload", { error: blobs.handleDiskError(error) }),
      );
  }
}
