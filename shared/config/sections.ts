/** The single source of the configuration's type, validation, JSON Schema and environment variables. */

import { closedObject } from "../yaml/fields.ts";
import { AUTH } from "./sections/auth.ts";
import { EDGE } from "./sections/edge.ts";
import { GC } from "./sections/gc.ts";
import { HISTORY } from "./sections/history.ts";
import { IDENTITY } from "./sections/identity.ts";
import { JOIN } from "./sections/join.ts";
import { LAB } from "./sections/lab.ts";
import { LABELS } from "./sections/labels.ts";
import { LIMITS } from "./sections/limits.ts";
import { LISTEN } from "./sections/listen.ts";
import { LOG } from "./sections/log.ts";
import { METRICS } from "./sections/metrics.ts";
import { SCANNER } from "./sections/scanner.ts";
import { SHUTDOWN } from "./sections/shutdown.ts";
import { STORAGE } from "./sections/storage.ts";
import { SWITCHES } from "./sections/switches.ts";
import { TLS } from "./sections/tls.ts";
import { UPSTREAMS } from "./sections/upstreams.ts";
import { WEBHOOKS } from "./superseded/webhooks.ts";

export const SECTIONS = IDENTITY.and(LISTEN)
  .and(JOIN)
  .and(TLS)
  .and(LABELS)
  .and(STORAGE)
  .and(GC)
  .and(HISTORY)
  .and(WEBHOOKS)
  .and(SCANNER)
  .and(UPSTREAMS)
  .and(EDGE)
  .and(LOG)
  .and(METRICS)
  .and(LIMITS)
  .and(SHUTDOWN)
  .and(AUTH)
  .and(SWITCHES)
  .and(LAB);

export const CONFIG_SCHEMA = closedObject(SECTIONS.keys, { title: "Configuration of a Meridian node" });

/** Configuration of a node: complete, parsed, and consistent in itself. */
export type NodeConfig = ReturnType<typeof SECTIONS.read>;
