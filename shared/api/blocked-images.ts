/** Images in use that the security policy objects to. */
import { type Static, Type } from "typebox";
import { listOf, optionalText, text } from "./fields.ts";

const BlockedImageSchema = Type.Object({
  image: text("As it was reported."),
  reason: text("Why the security policy objects to it."),
  graceEndsAt: optionalText("It is served until then. Absent if it is refused now."),
});
export type BlockedImageJson = Static<typeof BlockedImageSchema>;

export const BlockedImagesSchema = listOf(
  BlockedImageSchema,
  "The listed images that the security policy refuses, or will after their grace period. Absent if there are none.",
);
