/** The `replication` section: which regions keep the blobs of an image, and when a push is acknowledged. */
import { type Static, Type } from "typebox";
import { repositoryGlobField, tagGlobField } from "../../glob/glob.ts";
import { RESPONSE_DEADLINE_MS } from "../../limits.ts";
import { closedObject, durationField, millisecondsOf } from "../../yaml/fields.ts";
import { platformsField } from "../platforms-field.ts";
import type { Rule } from "../rule.ts";
import { parseRule } from "../rule.ts";

const MODES = ["eager", "auto", "lazy", "never"] as const;
export type ReplicationMode = (typeof MODES)[number];

/** Wildcard for every region that a rule does not name. */
export const OTHER_REGIONS = "*";

/** Jib waits 20 s for a response, and must get the 201 of `degrade` within them. */
const DEFAULT_TIMEOUTS = { fail: `${RESPONSE_DEADLINE_MS / 1000}s`, degrade: "15s" };

export const REPLICATION_RULE = closedObject({
  match: repositoryGlobField(),
  tags: Type.Optional(tagGlobField("Glob on the tag. Without it the rule covers untagged images too.")),
  regions: Type.Optional(
    Type.Record(Type.String(), Type.Enum(MODES), {
      description: 'Mode of each region; "*" is every region not named. Default: lazy.',
    }),
  ),
  platforms: Type.Optional(
    Type.Record(Type.String(), platformsField("What the region's machines run."), {
      description: 'The platforms that each region copies in advance; "*" is every region not named. Default: all.',
    }),
  ),
  copies: Type.Optional(Type.Integer({ minimum: 1, description: "Nodes in each region that keeps the image." })),
  minRegions: Type.Optional(Type.Integer({ minimum: 1, description: "Regions that keep a copy even if lazy." })),
  writeConcern: Type.Optional(
    closedObject({
      regions: Type.Integer({
        minimum: 1,
        description: "Regions that hold the image before a push succeeds. With 1, an immutable tag needs no majority.",
      }),
      timeout: Type.Optional(
        durationField({
          description: `How long a push waits for them. Default: ${DEFAULT_TIMEOUTS.fail}, or ${DEFAULT_TIMEOUTS.degrade} with degrade.`,
        }),
      ),
      onTimeout: Type.Optional(
        Type.Enum(["fail", "degrade"], {
          description: "503, or 201 with a warning. It concerns the layers, and not the majority for an immutable tag.",
        }),
      ),
    }),
  ),
});

export type WriteConcern = {
  readonly regions: number;
  readonly timeoutMs: number;
  readonly onTimeout: "fail" | "degrade";
};

/** Whether a push is refused when too few regions hold its image in time. */
export function canFail({ regions, onTimeout }: WriteConcern): boolean {
  return regions > 1 && onTimeout === "fail";
}

export type ReplicationRule = Rule & {
  readonly regions: ReadonlyMap<string, ReplicationMode>;
  /** By region. Absent rather than empty, so that a rule without the key keeps its fingerprint. */
  readonly platforms?: ReadonlyMap<string, readonly string[]>;
  readonly copies: number;
  /** If false, extra nodes keep the image when there are too few regions for `minRegions`. */
  readonly isCopiesSet: boolean;
  readonly minRegions: number;
  readonly writeConcern: WriteConcern;
  /** Marks the default timeout of `degrade`, which other waits of the push may shorten. */
  readonly isTimeoutFlexible?: true;
  /** Whether the rule says `regions: 1`, which differs from having no write concern: its immutable tags then need no majority. */
  readonly prefersAvailability: boolean;
};

export function parseReplicationRule(rule: Static<typeof REPLICATION_RULE>, index: number): ReplicationRule {
  const onTimeout = rule.writeConcern?.onTimeout ?? "fail";
  const writeConcern = {
    regions: rule.writeConcern?.regions ?? 1,
    timeoutMs: millisecondsOf(rule.writeConcern?.timeout ?? DEFAULT_TIMEOUTS[onTimeout]),
    onTimeout,
  };
  return {
    ...parseRule(rule, index),
    regions: new Map(Object.entries(rule.regions ?? {})),
    ...(rule.platforms !== undefined && { platforms: new Map(Object.entries(rule.platforms)) }),
    copies: rule.copies ?? 1,
    isCopiesSet: rule.copies !== undefined,
    minRegions: rule.minRegions ?? 2,
    writeConcern,
    ...(onTimeout === "degrade" && rule.writeConcern?.timeout === undefined && { isTimeoutFlexible: true }),
    prefersAvailability: rule.writeConcern?.regions === 1,
  };
}

/** Applies to every image that no rule matches. */
export const DEFAULT_RULE = parseReplicationRule({ match: "**" }, -1);

/** Returns the region's mode in this rule alone. Another rule's `never` may override it: see `placementOf`. */
export function modeInRule({ regions }: ReplicationRule, region: string): ReplicationMode {
  return regions.get(region) ?? regions.get(OTHER_REGIONS) ?? "lazy";
}

/** Returns the platforms to which this rule limits the region; `undefined` for all. */
export function platformsInRule({ platforms }: ReplicationRule, region: string): readonly string[] | undefined {
  return platforms?.get(region) ?? platforms?.get(OTHER_REGIONS);
}

export function hasNever({ regions }: ReplicationRule): boolean {
  return regions.values().some((mode) => mode === "never");
}
