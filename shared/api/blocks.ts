/** What a registry tells its followers about the images that its gate blocks. */
import { type Static, Type } from "typebox";
import { defineEndpoints } from "./endpoint.ts";
import { count, optionalList, optionalText, text } from "./fields.ts";

export const BlockSchema = Type.Object(
  {
    reason: text("As in the detail of a refused pull."),
    why: text("The same in words."),
    graceEndsAt: optionalText("Present if the manifest is still served, until this time."),
  },
  { description: "Present if the gate blocks the manifest, or will after a grace period." },
);
export type Block = Static<typeof BlockSchema>;

/** `undecided` is neither a block nor the end of one: a scan is pending, or a signature cannot be read now. */
export type Refusal = Block | "undecided";

/** The `blocksHash` of a repository in which every manifest passes. */
export const NO_BLOCKS = "";

const BlocksQuerySchema = Type.Object({
  match: Type.String({ maxLength: 512, description: "A glob on the repositories that the caller follows." }),
  known: optionalText("The `hash` of the last response."),
});

const BlocksSchema = Type.Object({
  periodMs: count("When to ask again."),
  hash: text("Changes with `repositories`."),
  bansHash: optionalText("Changes with the bans of digests."),
  repositories: optionalList(
    Type.Object({ name: text("Repository."), blocksHash: text("As in its list of digests.") }),
    "Those in which a manifest is blocked or undecided. Absent if `hash` equals `known`.",
  ),
});
export type BlocksJson = Static<typeof BlocksSchema>;

export const BLOCKS_API = defineEndpoints("blocks", {
  summary: { method: "GET", path: "/blocks", query: BlocksQuerySchema, response: BlocksSchema },
});
