/** Reads the input of a report. A report replaces its list, so input that may be incomplete is refused. */
import { constants } from "node:buffer";
import { readFile } from "node:fs/promises";
import { addAbortSignal, Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { decodeText } from "../../../../shared/encoding/text.ts";
import { unlessInvalid } from "../../../../shared/unless.ts";
import { type CliError, usageError } from "../../terminal/cli-error.ts";
import { withFileFailure } from "../../terminal/file-failure.ts";
import type { Session } from "../../terminal/session.ts";
import { imagesIn, type ReportedImage } from "./kubernetes-images.ts";

const REFERENCE = /^[\w[][\w.:/@[\]-]*$/;
const EXPECTED = "give it the output of kubectl get … -o json, or one image on each line";

/** `file` is a path, or `-` for standard input. @throws {CliError} */
export async function readReport(file: string, session: Session): Promise<readonly ReportedImage[]> {
  if (file === "-" && session.input.isTTY === true) throw inputError("there is no input", EXPECTED);
  const bytes = await (file === "-"
    ? buffer(addAbortSignal(session.signal, Readable.from(session.input)))
    : withFileFailure(file, readFile(file)));
  if (bytes.length > constants.MAX_STRING_LENGTH) {
    throw inputError("the input is too large", "report from within the cluster, with --in-cluster");
  }
  const text = decodeText(bytes);
  return /^\s*(?:\{|\[\s*(?:[{\]]|$))/.test(text) ? imagesInJson(text) : imagesInLines(text);
}

/** Drops repeats, and a reference without a digest if it also comes with one, which includes its tag. */
export function distinctImages(images: readonly ReportedImage[]): ReportedImage[] {
  const running = new Set(images.filter(({ digest }) => digest !== undefined).map(({ reference }) => reference));
  const needed = images.filter(({ reference, digest }) => digest !== undefined || !running.has(reference));
  if (needed.length === 0) throw inputError("the input names no image", `${EXPECTED}; in-use rm removes a list`);
  return [...new Map(needed.map((image) => [`${image.reference} ${image.digest}`, image])).values()];
}

function imagesInJson(text: string): readonly ReportedImage[] {
  const json = unlessInvalid((): unknown => JSON.parse(text));
  if (json === undefined) {
    throw inputError("the input is truncated, or is not one JSON document", "check that kubectl has succeeded");
  }
  if (nextPageOf(json) !== undefined) throw inputError("the input is one page of a longer list", EXPECTED);
  return [...imagesIn(json)];
}

function imagesInLines(text: string): readonly ReportedImage[] {
  const lines = text.split("\n").map((line) => line.trim());
  const isImage = (line: string): boolean => line !== "" && !line.startsWith("#");
  const invalid = lines.findIndex((line) => isImage(line) && !REFERENCE.test(line));
  if (invalid >= 0) throw inputError(`line ${invalid + 1} is not the name of an image`, EXPECTED);
  if (lines.at(-1) !== "") throw inputError("the last line may be truncated", "end every line with a newline");
  return lines.filter(isImage).map((reference) => ({ reference }));
}

/** Returns the token with which Kubernetes continues a list. */
export function nextPageOf(list: unknown): string | undefined {
  const metadata = isJsonObject(list) ? list["metadata"] : undefined;
  const token = isJsonObject(metadata) ? metadata["continue"] : undefined;
  return typeof token === "string" && token !== "" ? token : undefined;
}

function inputError(what: string, hint: string): CliError {
  return usageError(`${what}, so the list was not changed`, hint);
}
