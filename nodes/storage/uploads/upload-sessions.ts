import { NO_LABELS } from "../../../shared/api/metrics.ts";
import { Mutex } from "../../../shared/collections/mutex.ts";
import {
  UPLOAD_RETRY_AFTER_SECONDS,
  UPLOAD_SESSIONS_MAX,
  UPLOAD_SESSIONS_PER_CLIENT_MAX,
} from "../../../shared/limits.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import type { StagingName } from "../../ports/staging.ts";
import type { Telemetry } from "../../ports/telemetry.ts";
import type { IncomingBytes } from "../blobs/incoming-bytes.ts";
import { uploadName } from "../blobs/staging-names.ts";
import type { UploadRow } from "../schema/rows.ts";
import { keyOfUpload } from "./upload-ids.ts";

export type UploadOutcome = "finished" | "cancelled" | "expired" | "abandoned";

export type UploadSender = {
  /** Makes the request's body throw `reason` instead of waiting for the client. */
  readonly abortBody?: (reason: RegistryError) => void;
};

export type UploadSession = {
  readonly queue: Mutex;
  /** The requests with a body that are in the queue. */
  readonly senders: Set<UploadSender>;
  row: UploadRow;
  isRecorded: boolean;
  offset: number;
  /** When the last request ended, by the monotonic clock, so that a wall-clock correction expires no session. */
  idleSinceMs: number;
  staging: IncomingBytes | undefined;
  /** Whether the session may have a staging file that is not open. */
  mayHaveFile: boolean;
  isEnded: boolean;
  /** Whether its last request was refused for lack of disk space. */
  isOutOfSpace: boolean;
  /** The upload's first bytes as text, by which the size limiter tells layers apart. */
  beginning: string;
  /** The client whose limit the session counts towards; `undefined` after a restart. */
  readonly client: string | undefined;
};

type InitialState = { readonly offset: number; readonly idleSinceMs: number; readonly client?: string | undefined };

type UploadSessionsDeps = { readonly telemetry: Telemetry; readonly sessionsPerClientMax?: number };

/** The open upload sessions, and the limits on their number. */
export class UploadSessions {
  readonly #deps: UploadSessionsDeps;
  readonly #sessions = new Map<string, UploadSession>();
  readonly #names = new Set<StagingName>();
  readonly #countsByClient = new Map<string, number>();

  constructor(deps: UploadSessionsDeps) {
    this.#deps = deps;
  }

  get stagingNames(): ReadonlySet<StagingName> {
    return this.#names;
  }

  get(id: string): UploadSession | undefined {
    return this.#sessions.get(id);
  }

  values(): Iterable<UploadSession> {
    return this.#sessions.values();
  }

  /** @throws {RegistryError} `TOOMANYREQUESTS` when `client` may open no further session. */
  expectCapacity(client: string | undefined): void {
    if (this.#sessions.size >= UPLOAD_SESSIONS_MAX) throw tooManyRequests({ sessionsMax: UPLOAD_SESSIONS_MAX });
    const { sessionsPerClientMax = UPLOAD_SESSIONS_PER_CLIENT_MAX } = this.#deps;
    const count = client === undefined ? 0 : (this.#countsByClient.get(client) ?? 0);
    if (count >= sessionsPerClientMax) throw tooManyRequests({ sessionsPerClientMax });
  }

  add(row: UploadRow, { offset, idleSinceMs, client }: InitialState): UploadSession {
    const queue = new Mutex();
    const flags = { isRecorded: false, mayHaveFile: false, isEnded: false, isOutOfSpace: false };
    const session: UploadSession = {
      queue,
      senders: new Set(),
      row,
      offset,
      idleSinceMs,
      staging: undefined,
      beginning: "",
      client,
      ...flags,
    };
    this.#sessions.set(row.id, session);
    this.#names.add(stagingNameOf(row.id));
    if (client !== undefined) this.#countsByClient.set(client, (this.#countsByClient.get(client) ?? 0) + 1);
    this.#deps.telemetry.set("meridian_uploads_in_progress", NO_LABELS, this.#sessions.size);
    return session;
  }

  delete(id: string): void {
    const client = this.#sessions.get(id)?.client;
    this.#sessions.delete(id);
    this.#names.delete(stagingNameOf(id));
    if (client !== undefined) {
      const left = (this.#countsByClient.get(client) ?? 1) - 1;
      if (left > 0) this.#countsByClient.set(client, left);
      else this.#countsByClient.delete(client);
    }
    this.#deps.telemetry.set("meridian_uploads_in_progress", NO_LABELS, this.#sessions.size);
  }
}

export function stagingNameOf(id: string): string {
  return uploadName(keyOfUpload(id));
}

/** Truncates the staging file to the last acknowledged offset. */
export async function rollBack({ staging, offset }: UploadSession): Promise<void> {
  if (staging !== undefined && staging.size() > offset) await staging.truncate(offset);
}

/** Closes the session's file to save a descriptor. It is reopened if the client resumes, which many never do. */
export async function closeFile(session: UploadSession): Promise<void> {
  const { staging } = session;
  if (staging === undefined) return;
  session.staging = undefined;
  session.mayHaveFile = true;
  await staging.close();
}

/** Empties the session. If that fails, its next use finds the file again. */
export async function discard(session: UploadSession, staging: IncomingBytes): Promise<void> {
  session.staging = undefined;
  session.offset = 0;
  session.mayHaveFile = true;
  await staging.discard();
}

export function tooManyRequests(detail: { readonly [limit: string]: number }): RegistryError {
  return new RegistryError("TOOMANYREQUESTS", detail, { retryAfterSeconds: UPLOAD_RETRY_AFTER_SECONDS });
}
